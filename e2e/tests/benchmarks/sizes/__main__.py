"""Measures Forebay at real sizes, and prints a Markdown table. Needs root.

Each process has a budget of 512 MiB and a limit of 1 GiB. Files are created below TMPDIR.
Several runs may share a machine.
"""

import sys

from testbed import testbed

from .arguments import Parser
from .groups import directory, frozen, full_master, gateway, imagenet, large, sync, worker
from .scale import Scale
from .table import Table, progress

GROUPS = {
    "worker": worker.run,
    "imagenet": imagenet.run,
    "sync": sync.run,
    "directory": directory.run,
    "frozen": frozen.run,
    "large": large.run,
    "full-master": full_master.run,
    "gateway": gateway.run,
}


def main() -> None:
    arguments = Parser("sizes", __doc__, GROUPS).parse()
    table = Table()
    for name in arguments.rows:
        with table.attempt() as failure, testbed() as bed:
            progress(f"{name}: logs are in {bed.work} until the group ends")
            GROUPS[name](bed, table, Scale(arguments.scale))
        if failure:
            table.add(name, failure)
    sys.exit(table.failed)


if __name__ == "__main__":
    main()
