import unittest
from fnmatch import filter as matching

from ci import plan
from ci.__main__ import ROOT, changed_since

TABLE = plan.parse((ROOT / ".ci/suites.toml").read_text())


def due(path, passed=()):
    concerned = [suite for suite in TABLE.suites if suite.is_concerned([path])]
    return [suite.step for suite in plan.in_turn(concerned, passed)]


class Plan(unittest.TestCase):
    def test_a_protocol_or_format_meets_the_last_release_first(self):
        for path in (
            "dataplane/proto/proto/forebay/v1/worker.proto",
            "dataplane/cache/src/index/mod.rs",
        ):
            self.assertEqual(due(path, ["upgrade-processes"])[0], "upgrade-processes")

    def test_only_concerned_suites_are_due(self):
        self.assertEqual(due("README.md"), [])
        self.assertEqual(due("clients/python/pyproject.toml"), ["test-python"])

    def test_what_was_left_out_comes_first_next_time(self):
        steps = due("clients/tests/bed.py", ["test-s3", "test-python"])
        self.assertEqual(steps, ["hadoop", "field", "test-console", "test-s3", "test-python"])

    def test_a_suite_starts_only_if_it_fits(self):
        suites = [plan.Suite(str(minutes), minutes, []) for minutes in (6, 5, 4, 1)]
        spent = []
        spent.extend(suite.minutes for suite in plan.within(suites, lambda: 10 - sum(spent)))
        self.assertEqual(spent, [6, 4])

    def test_every_pattern_matches_a_file(self):
        files = changed_since("no-such-commit")
        patterns = {pattern for suite in TABLE.suites for pattern in suite.paths}
        self.assertEqual([pattern for pattern in patterns if not matching(files, pattern)], [])
