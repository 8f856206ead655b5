"""Runs the steps that always run, and the suites that changes make due while time is left."""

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
    """The changed files, the latest change first. All files, if this clone lacks the commit."""
    names = ("--name-only", "--no-renames")
    try:
        changed = git("diff", *names, commit, "--")
    except subprocess.CalledProcessError:
        return git("ls-files")
    uncommitted = git("diff", *names, "HEAD", "--")
    committed = git("log", *names, "--format=", f"{commit}..HEAD", "--")
    rank = {file: at for at, file in enumerate(dict.fromkeys(uncommitted + committed))}
    return sorted(changed, key=lambda file: rank.get(file, len(rank)))


def read_history(file: Path) -> dict[str, str]:
    """The commit at which each suite has last passed on this machine."""
    try:
        return dict(json.loads(file.read_text()))
    except OSError, ValueError:
        return {}


def due_since(table: plan.Table, base: str, history: dict[str, str]) -> list[str]:
    """The suites of the changes since `base` that have not passed, the latest change first."""
    return [
        suite
        for suite in table.suites_of(changed_since(base))
        if suite not in history or suite in table.suites_of(changed_since(history[suite]))
    ]


def name(title: str, suites: list[str]) -> None:
    if suites:
        print(f"\n{title}:", *(f"  make {suite}" for suite in suites), sep="\n")


def run_due(table: plan.Table, args: argparse.Namespace, run: Run) -> None:
    history = read_history(args.history)
    due = due_since(table, args.base or args.release, {} if args.base else history)
    budget = table.budget_minutes if args.minutes is None else args.minutes
    if args.list:
        name("Due, in this order", due)
    elif all(map(run.passes, table.always)):
        for suite in table.within(due, lambda: budget - run.elapsed() / 60):
            if run.passes(suite):
                history[suite] = git("rev-parse", "HEAD")[0]
                args.history.write_text(json.dumps(history))
        late = [suite for suite in due if suite not in run.seconds]
        name(f"Due, but left out, because they do not fit into {budget} minutes", late)


def main() -> int:
    parser = argparse.ArgumentParser(prog="ci", description=__doc__)
    which = parser.add_mutually_exclusive_group(required=True)
    which.add_argument("--all", action="store_true", help="run every suite, without a budget")
    which.add_argument("--history", type=Path, help="file with the last pass of each suite")
    parser.add_argument("--release", default="", help="the base of suites that never passed here")
    parser.add_argument("--base", help="compare with this commit instead of the last passes")
    parser.add_argument("--minutes", type=int, help="the budget (default: that of the table)")
    parser.add_argument("--list", action="store_true", help="only name the suites that are due")
    args = parser.parse_args()
    table, run = plan.parse((ROOT / ".ci/suites.toml").read_text()), Run()
    if args.all:
        for step in table.everything():
            run.passes(step)
    else:
        run_due(table, args, run)
    if run.seconds:
        run.report()
    return 1 if run.failed else 0


if __name__ == "__main__":
    sys.exit(main())
