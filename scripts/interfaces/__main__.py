"""Checks that the working tree and its programs keep the interfaces of the last release."""

import argparse
import signal
import sys
from pathlib import Path

from references.sources import ROOT, GenerationError

from interfaces import records
from interfaces.kinds import KINDS
from interfaces.tree import Tree


def record(tree: Tree) -> int:
    for path, kinds in KINDS.items():
        records.write(path, tree.release(), {kind.name: kind.extract(tree) for kind in kinds})
        print(f"interfaces: wrote {path.relative_to(ROOT)}")
    return 0


def check(tree: Tree) -> int:
    count = 0
    for path, kinds in KINDS.items():
        recorded = records.parse(path.read_text("utf-8"))
        if differing := recorded.keys() ^ {kind.name for kind in kinds}:
            raise GenerationError(f"{path.name} and the check differ in the kind {min(differing)}")
        for kind in kinds:
            for broken in kind.breaks(recorded[kind.name], kind.extract(tree), tree):
                print(f"{path.name}: {broken}")
                count += 1
    if count:
        print(f"interfaces: {count} broken: see Releases in docs/internals/contributing.md")
    return 1 if count else 0


def main() -> int:
    parser = argparse.ArgumentParser(prog="interfaces", description=__doc__)
    parser.add_argument(
        "programs", type=Path, help="directory with forebay, forebay-operator and forebay-csi"
    )
    parser.add_argument(
        "--record",
        type=Path,
        metavar="SOURCES",
        help="record the release in this directory instead, from which the programs were built",
    )
    args = parser.parse_args()
    # Unwinds, so that the daemons are stopped.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    tree = Tree((args.record or ROOT).absolute(), args.programs.absolute())
    return record(tree) if args.record else check(tree)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (GenerationError, OSError) as error:
        sys.exit(f"interfaces: {error}")
