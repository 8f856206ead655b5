"""The rows of .ci/suites.toml exist, and the suites of any one crate or client fit into CI."""

import re
import tomllib
import unittest

from ci import plan
from ci.__main__ import ROOT, git

KILLED_AFTER_MINUTES = 90
MARGIN_MINUTES = 10
MOST_SUITES = 3

TABLE = plan.parse((ROOT / ".ci/suites.toml").read_text())
FILES = git("ls-files")
MEMBERS = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["members"]
CRATES = {
    str(manifest.parent.relative_to(ROOT))
    for member in MEMBERS
    for manifest in ROOT.glob(f"{member}/Cargo.toml")
}
CLIENTS = {match[0] for file in FILES if (match := re.match(r"clients/[^/]+(?=/)", file))}
PARTS = CRATES | CLIENTS


def suites_by_part():
    """The suites of each row. A crate or client also gets those of the rows inside it."""
    suites = {}
    for path, row in TABLE.paths.items():
        suites.setdefault(plan.nearest(path, PARTS) or path, set()).update(row)
    return suites


class Table(unittest.TestCase):
    def test_every_crate_and_client_has_a_row(self):
        self.assertEqual(PARTS - TABLE.paths.keys(), set())

    def test_no_part_has_more_than_three_suites(self):
        for part, suites in suites_by_part().items():
            with self.subTest(part):
                self.assertLessEqual(len(suites), MOST_SUITES, suites)

    def test_the_suites_of_each_part_fit_into_the_budget(self):
        minutes_left = TABLE.budget_minutes - TABLE.always_minutes
        for part, suites in suites_by_part().items():
            with self.subTest(part):
                minutes = sum(TABLE.minutes[suite] for suite in suites)
                self.assertLessEqual(minutes, minutes_left, suites)

    def test_the_budget_leaves_a_margin(self):
        self.assertLessEqual(TABLE.budget_minutes + MARGIN_MINUTES, KILLED_AFTER_MINUTES)

    def test_every_path_applies_to_a_file(self):
        applied = {plan.nearest(file, TABLE.paths) for file in FILES}
        self.assertEqual(TABLE.paths.keys() - applied, set())

    def test_a_release_runs_every_suite_of_ci(self):
        named = {suite for row in TABLE.paths.values() for suite in row}
        self.assertEqual(named - set(TABLE.everything()), set())
