"""Checks that the working tree and its programs keep the interfaces of every release."""

import argparse
import re
import signal
import sys
from collections import defaultdict
from pathlib import Path

from references.sources import ROOT, GenerationError

from interfaces import records
from interfaces.kinds import KINDS
from interfaces.tree import Tree


def record(tree: Tree, release: str) -> int:
    if records.path(release).exists():
        raise GenerationError(f"release {release} is recorded already, and a record never changes")
    kinds = [kind for kind in KINDS if records.number(release) >= kind.since]
    records.write(release, {kind.name: kind.extract(tree) for kind in kinds})
    print(f"interfaces: wrote {records.path(release).relative_to(ROOT)}")
    return 0


def check(tree: Tree) -> int:
    recorded = records.read_all()
    known = {kind.name for kind in KINDS}
    if unknown := {name for record in recorded.values() for name in record} - known:
        raise GenerationError(f"nothing checks the recorded kind {min(unknown)}")
    releases = defaultdict(list)
    for kind in KINDS:
        current = kind.extract(tree)
        for release, facts in recorded.items():
            for broken in kind.breaks(facts.get(kind.name, {}), current, tree):
                releases[broken].append(release)
    for broken, names in releases.items():
        print(f"release {' and '.join(names)}: {broken}")
    if releases:
        print(f"interfaces: {len(releases)} broken: see Releases in docs/internals/contributing.md")
    return 1 if releases else 0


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
    parser.add_argument(
        "--release", help="name of the release to record (default: the version in its Cargo.toml)"
    )
    args = parser.parse_args()
    if args.release and not (args.record and re.fullmatch(r"\d+(\.\d+){1,2}", args.release)):
        parser.error("--release needs --record, and a name such as 0.3")
    # Unwinds, so that the daemons are stopped.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    tree = Tree((args.record or ROOT).absolute(), args.programs.absolute())
    return record(tree, args.release or tree.release()) if args.record else check(tree)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (GenerationError, OSError) as error:
        sys.exit(f"interfaces: {error}")
