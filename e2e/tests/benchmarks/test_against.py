"""How the tables of two programs are merged."""

import unittest

from against import Tables, compare, parse, summarize


def table(*rows: str) -> Tables:
    return parse(["text", "| Test | Rate | Target |", "|---|--:|---|", *rows])


class Merging(unittest.TestCase):
    def test_only_columns_that_differ_are_split(self) -> None:
        theirs = [table(f"| a | {rate}/s | 0.5 |") for rate in ("900", "9,000", "1,000")]
        [[header, row]] = compare("0.3", theirs, [table("|  a |  2,500/s | 0.5 |")])
        self.assertEqual(header, ["Test", "Rate (0.3)", "Rate (this build)", "Target"])
        self.assertEqual(row, ["a", "1,000/s", "2,500/s (2.50 x)", "0.5"])

    def test_rows_are_matched_by_name_and_occurrence(self) -> None:
        theirs = table("| a | 0 | |", "| a | 2 | |")
        ours = table(r"| b \| c | 5 | |", "| a | 3 | |", "| a | 4 | |")
        [[_, *rows]] = compare("0.3", [theirs], [ours])
        expected = [["b | c", "not measured", "5"], ["a", "0", "3"], ["a", "2", "4 (2.00 x)"]]
        self.assertEqual([row[:3] for row in rows], expected)

    def test_a_median_hides_neither_a_failure_nor_a_unit(self) -> None:
        self.assertEqual(summarize(["1 s", "failed", "1 s"]), "1 s / failed")
        self.assertEqual(summarize(["1 s", "900 ms"]), "1 s / 900 ms")
        self.assertEqual(summarize(["0.20", "0.40"]), "0.30")
