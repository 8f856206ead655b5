"""Runs the steps that always run, and the suites that changed paths concern while time is left."""

import argparse
import json
import os
import re
import subprocess
import sys
import time
from pathlib import Path

from ci import plan

ROOT = Path(__file__).parents[2]


class Run:
    """The steps that have run, with their seconds."""

    def __init__(self) -> None:
        self.started = time.monotonic()
        self.seconds: dict[str, float] = {}
        self.failed: list[str] = []

    def elapsed(self) -> float:
        return time.monotonic() - self.started

    def passes(self, step: str) -> bool:
        print(f"\n== make {step}", flush=True)
        before = self.elapsed()
        if subprocess.call(["make", "--no-print-directory", *step.split()], cwd=ROOT):
            self.failed.append(step)
        self.seconds[step] = self.elapsed() - before
        return step not in self.failed

    def report(self) -> None:
        model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
        print(f"\nOn {os.cpu_count()} cores of {model[1] if model else os.uname().machine}:")
        print("SECONDS  STEP")
        for step, seconds in self.seconds.items():
            print(f"{seconds:7.0f}  {step}{': FAILED' if step in self.failed else ''}")
        print(f"{self.elapsed():7.0f}  in total")


def git(*args: str) -> list[str]:
    done = subprocess.run(["git", *args], cwd=ROOT, check=True, capture_output=True, text=True)
    return done.stdout.splitlines()


def changed_since(commit: str) -> list[str]:
    """All paths, if this clone lacks the commit."""
    try:
        return git("diff", "--name-only", "--no-renames", commit, "--")
    except subprocess.CalledProcessError:
        return git("ls-files")


def read_history(file: Path) -> dict[str, str]:
    """The commit at which each step has last passed on this machine, the latest one last."""
    try:
        return dict(json.loads(file.read_text()))
    except OSError, ValueError:
        return {}


def name(title: str, suites: list[plan.Suite]) -> None:
    if suites:
        print(f"\n{title}:", *(f"  make {suite.step}" for suite in suites), sep="\n")


def run_concerned(table: plan.Table, args: argparse.Namespace, run: Run) -> None:
    history = read_history(args.history)

    def is_due(suite: plan.Suite) -> bool:
        return suite.is_concerned(changed_since(args.base or history.get(suite.step, args.release)))

    due = plan.in_turn(filter(is_due, table.suites), list(history))
    if args.list:
        name("Concerned, in this order", due)
    elif all(map(run.passes, table.always)):
        for suite in plan.within(due, lambda: args.minutes - run.elapsed() / 60):
            if run.passes(suite.step):
                history.pop(suite.step, None)
                history[suite.step] = git("rev-parse", "HEAD")[0]
                args.history.write_text(json.dumps(history))
        name("Left out, because no change concerns them", [s for s in table.suites if s not in due])
        late = [suite for suite in due if suite.step not in run.seconds]
        name(f"Left out, because they do not fit into {args.minutes} minutes", late)


def main() -> int:
    parser = argparse.ArgumentParser(prog="ci", description=__doc__)
    which = parser.add_mutually_exclusive_group(required=True)
    which.add_argument("--all", action="store_true", help="run every suite, without a budget")
    which.add_argument("--history", type=Path, help="file with the last pass of each suite")
    parser.add_argument("--release", default="", help="the base of suites that never passed here")
    parser.add_argument("--base", help="compare with this commit instead of the last passes")
    parser.add_argument("--minutes", type=int, default=55, help="the budget (default: 55)")
    parser.add_argument("--list", action="store_true", help="only name the concerned suites")
    args = parser.parse_args()
    table, run = plan.parse((ROOT / ".ci/suites.toml").read_text()), Run()
    if args.all:
        for step in table.everything():
            run.passes(step)
    else:
        run_concerned(table, args, run)
    if run.seconds:
        run.report()
    return 1 if run.failed else 0


if __name__ == "__main__":
    sys.exit(main())
