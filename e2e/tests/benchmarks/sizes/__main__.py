"""Measures Forebay at real sizes, and prints a Markdown table. Needs root.

Each process has a budget of 512 MiB and a limit of 1 GiB. Files are created below TMPDIR.
Several runs may share a machine.
"""

import argparse
import os
import resource
import sys
from pathlib import Path

from testbed import testbed

from .groups import directory, full_master, gateway, imagenet, large, sync, worker
from .scale import Scale
from .table import Table, progress

GROUPS = {
    "worker": worker.run,
    "imagenet": imagenet.run,
    "sync": sync.run,
    "directory": directory.run,
    "large": large.run,
    "full-master": full_master.run,
    "gateway": gateway.run,
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="sizes", description=__doc__)
    parser.add_argument("binary", type=Path, help="the program forebay")
    parser.add_argument("--rows", default="", help=f"groups [default: {','.join(GROUPS)}]")
    parser.add_argument("--scale", type=float, default=1, help="factor of sizes [default: 1]")
    arguments = parser.parse_args()
    names = arguments.rows.replace(",", " ").split() or list(GROUPS)
    if unknown := [name for name in names if name not in GROUPS]:
        parser.error(f"unknown group {unknown[0]}; choose from {', '.join(GROUPS)}")
    if not arguments.scale > 0:
        parser.error("--scale must be positive")
    if not os.access(arguments.binary, os.X_OK):
        parser.error(f"cannot execute {arguments.binary}")
    if os.geteuid() != 0:
        parser.error("cgroups and loop devices need root")
    os.environ["FOREBAY_BIN"] = str(arguments.binary.resolve())
    _, open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files, open_files))

    table = Table()
    for name in names:
        with table.attempt() as failure, testbed() as bed:
            progress(f"{name}: logs are in {bed.work} until the group ends")
            GROUPS[name](bed, table, Scale(arguments.scale))
        if failure:
            table.add(name, failure)
    sys.exit(table.failed)


if __name__ == "__main__":
    main()
