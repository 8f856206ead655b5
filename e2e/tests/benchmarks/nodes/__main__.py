"""Measures reads and writes between nodes with TLS, and prints a Markdown table. Needs root.

Files are created below TMPDIR. e2e/bench/README.md describes the floor of each row.
"""

import sys

import results
from lake import isolate
from sizes.arguments import Parser, count
from sizes.scale import Scale
from sizes.table import progress
from testbed import testbed

from . import limits, reads, writes
from .trial import COLUMNS, Trial, report

GROUPS = {
    "small": reads.small,
    "large": reads.large,
    "hints": reads.hints,
    "create": writes.create,
    "checkpoint": writes.checkpoint,
    "append": writes.append,
    "sequential": reads.sequential,
    "put": writes.put,
    "remove": writes.remove,
    "hits": reads.hits,
    "links": limits.links,
    "store": limits.store,
}


def main() -> None:
    parser = Parser("nodes", __doc__, GROUPS)
    parser.add_argument("--rounds", type=count, default=3, help="of each side [default: 3]")
    arguments = parser.parse()
    isolate()
    results.header(*COLUMNS)
    failed = False
    for name in arguments.rows:
        try:
            with testbed() as bed:
                progress(f"{name}: logs are in {bed.work} until the group ends")
                GROUPS[name](Trial(bed, Scale(arguments.scale), arguments.rounds))
        except Exception as error:
            failed = True
            report(name, f"failed: {str(error) or repr(error)}")
    sys.exit(failed)


if __name__ == "__main__":
    main()
