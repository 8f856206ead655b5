"""Which suites are due, in which order, and which of them start."""

import io
import os
import tempfile
import unittest
from argparse import Namespace
from contextlib import redirect_stdout
from pathlib import Path
from unittest import mock

from ci import plan
from ci.__main__ import Run, due_since, git, run_due

TABLE = plan.Table(
    always=["test"],
    always_minutes=60,
    budget_minutes=70,
    paths={"ufs": ["six", "four"], "ufs/spec": ["one"], "vfs": ["five", "four"]},
    minutes={"one": 1, "four": 4, "five": 5, "six": 6},
)


class SimulatedRun(Run):
    """Every step passes, and takes its minutes on a clock of its own."""

    def __init__(self, always_minutes):
        super().__init__()
        self.minutes = TABLE.minutes | {"test": always_minutes}

    def elapsed(self):
        return sum(self.seconds.values())

    def passes(self, step):
        self.seconds[step] = self.minutes[step] * 60
        return True


class Paths(unittest.TestCase):
    def test_the_longest_path_applies(self):
        self.assertEqual(TABLE.suites_of(["ufs/src/lib.rs"]), ["six", "four"])
        self.assertEqual(TABLE.suites_of(["ufs/spec/lib.rs"]), ["one"])

    def test_a_path_matches_whole_names(self):
        self.assertEqual(TABLE.suites_of(["ufs-spec/lib.rs", "README.md"]), [])


class Repository(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch("ci.__main__.ROOT", self.root))
        # Neither the user's settings nor the GIT_DIR of a hook may reach these commits.
        self.enterContext(mock.patch.dict(os.environ, {"PATH": os.environ["PATH"]}, clear=True))
        git("init")
        self.release = self.commit("README.md")

    def commit(self, file):
        path = self.root / file
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
        git("add", file)
        git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", file)
        return git("rev-parse", "HEAD")[0]

    def run_ci(self, always_minutes):
        """The steps that ran, and the output."""
        history = self.root / "ci.json"
        args = Namespace(history=history, release=self.release, base=None, minutes=None, list=False)
        run = SimulatedRun(always_minutes)
        with redirect_stdout(io.StringIO()) as output:
            run_due(TABLE, args, run)
        return list(run.seconds), output.getvalue()

    def test_the_latest_change_comes_first(self):
        self.commit("ufs/a")
        self.commit("vfs/a")
        self.assertEqual(due_since(TABLE, self.release, {}), ["five", "four", "six"])
        (self.root / "ufs/a").write_text("not committed")
        self.assertEqual(due_since(TABLE, self.release, {}), ["six", "four", "five"])

    def test_everything_is_due_in_a_clone_without_the_base(self):
        self.commit("vfs/a")
        self.assertEqual(due_since(TABLE, "no-such-commit", {}), ["five", "four"])

    def test_a_suite_that_passed_is_due_again_after_a_change(self):
        history = {"five": self.commit("vfs/a")}
        self.assertEqual(due_since(TABLE, self.release, history), ["four"])
        self.commit("vfs/b")
        self.assertEqual(due_since(TABLE, self.release, history), ["five", "four"])

    def test_what_does_not_fit_is_named_and_runs_next_time(self):
        self.commit("vfs/a")
        self.commit("ufs/a")
        steps, output = self.run_ci(60)
        self.assertEqual(steps, ["test", "six", "four"])
        self.assertIn("make five", output)
        self.assertEqual(self.run_ci(60), (["test", "five"], ""))

    def test_a_slow_machine_runs_only_what_still_fits(self):
        self.commit("ufs/a")
        steps, output = self.run_ci(65)
        self.assertEqual(steps, ["test", "four"])
        self.assertIn("make six", output)
