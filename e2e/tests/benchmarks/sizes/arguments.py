"""The command line of the benchmarks that have groups of rows."""

import argparse
import math
import os
import resource
from collections.abc import Iterable
from pathlib import Path


def positive(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError("must be positive")
    return float(text)


def count(text: str) -> int:
    positive(text)
    return int(text)


class Parser(argparse.ArgumentParser):
    def __init__(self, name: str, description: str, groups: Iterable[str]) -> None:
        super().__init__(prog=name, description=description)
        program = os.environ.get("FOREBAY_BIN")
        self.add_argument("binary", nargs="?", default=program, help="[default: $FOREBAY_BIN]")
        self.add_selection("--rows", groups)
        self.add_argument("--scale", type=positive, default=1, help="factor of sizes [default: 1]")

    def add_selection(self, flag: str, choices: Iterable[str]) -> None:
        known = list(choices)

        def select(text: str) -> list[str]:
            names = text.replace(",", " ").split() or known
            if unknown := [name for name in names if name not in known]:
                message = f"{unknown[0]} is unknown; choose from {', '.join(known)}"
                raise argparse.ArgumentTypeError(message)
            return names

        self.add_argument(flag, type=select, default=known, help=f"[default: {', '.join(known)}]")

    def parse(self) -> argparse.Namespace:
        """Also selects the program for the test bed, and raises the limit of open files."""
        arguments = self.parse_args()
        if not arguments.binary:
            self.error("name the program forebay, or set FOREBAY_BIN")
        if not os.access(arguments.binary, os.X_OK):
            self.error(f"cannot execute {arguments.binary}")
        if os.geteuid() != 0:
            self.error("this benchmark needs root")
        os.environ["FOREBAY_BIN"] = str(Path(arguments.binary).resolve())
        _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))
        return arguments
