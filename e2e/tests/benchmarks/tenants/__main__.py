"""DuckDB aggregates a few columns of the tenants' wide tables, while another program refreshes one
table after the other. The cache can hold those columns, but not the files."""

import argparse
import os
import sys

from lake import isolate
from sizes.arguments import count, positive
from sizes.table import progress
from testbed import testbed
from warehouse import Warehouse

from . import report
from .report import MIB, NO_CACHE
from .sources import STORE_DELAY_MS, Cached, Following, Uncached
from .tables import COLUMNS, HOT_COLUMNS, Tables
from .workload import Outcome, Workload

OWN = "defaults", "follow"
SOURCES = "store", "other", *OWN


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tenants", description=__doc__)
    parser.add_argument("--only", choices=SOURCES, action="append", help="[default: all]")
    parser.add_argument("--other", metavar="PROGRAM", help="another forebay to measure beside this")
    parser.add_argument("--other-name", default="other", help="in the table [default: other]")
    for flag, kind, default, meaning in (
        ("--tenants", count, 20, "tables"),
        ("--files", count, 2, "of each table"),
        ("--row-groups", count, 4, "of each file, with 6.25 MiB each"),
        ("--cache-mib", count, 256, "size of the cache"),
        ("--clients", count, 8, "queries that can run at once"),
        ("--rate", positive, 8, "queries per second of all clients, if they keep up"),
        ("--seconds", positive, 70, "of queries on each source"),
        ("--refresh-seconds", positive, 10, "between two refreshes"),
        ("--head-start", float, 0, "seconds from the list of a refresh to its publication"),
    ):
        parser.add_argument(
            flag, type=kind, default=default, help=f"{meaning} [default: {default}]"
        )
    options = parser.parse_args()
    if not 0 <= options.head_start < options.refresh_seconds <= options.seconds:
        parser.error("choose 0 <= --head-start < --refresh-seconds <= --seconds")
    if "other" in (options.only or ()) and not options.other:
        parser.error("--only other needs a program, such as AGAINST=0.5")
    if options.other_name in (NO_CACHE, *OWN):
        parser.error(f"another row is called {options.other_name!r}: change --other-name")
    for program in filter(None, (os.environ["FOREBAY_BIN"], options.other)):
        if not os.access(program, os.X_OK):
            parser.error(f"cannot execute {program}")
    return options


def measure(
    kind: str, warehouse: Warehouse, tables: Tables, options: argparse.Namespace
) -> Outcome:
    program = options.other if kind == "other" else os.environ["FOREBAY_BIN"]
    cache = f"{options.cache_mib}MiB"
    with testbed(program=program) as bed:
        if kind == "store":
            source = Uncached(bed, warehouse)
        elif kind == "follow":
            source = Following(bed, warehouse, cache, program)
        else:
            source = Cached(bed, warehouse, cache)
        outcome = Workload(tables, source, options).run()
    tables.delete_replaced()
    return outcome


def main() -> None:
    options = parse()
    kinds = [it for it in SOURCES if it in (options.only or SOURCES)]
    names = {"store": NO_CACHE, "other": options.other_name}
    outcomes = {}
    isolate()
    with testbed() as bed:
        warehouse = Warehouse(bed, bed.minio())
        progress("writing the tables")
        tables = Tables(warehouse, options.tenants, options.files, options.row_groups)
        for kind in kinds:
            if kind != "other" or options.other:
                name = names.get(kind, kind)
                progress(f"queries: {name}")
                outcomes[name] = measure(kind, warehouse, tables, options)

    size = options.tenants * options.files * tables.file_bytes / MIB
    print(
        f"\n{options.tenants} Iceberg tables with {size:,.0f} MiB in all; each query reads"
        f" {HOT_COLUMNS} of {COLUMNS} columns; a cache of {options.cache_mib} MiB; store at"
        f" {STORE_DELAY_MS} ms; {options.clients} clients with up to {options.rate:g} queries/s for"
        f" {options.seconds:g} s; a refresh every {options.refresh_seconds:g} s, with a head start"
        f" of {options.head_start:g} s"
    )
    report.show(outcomes)
    if own := [name for name in OWN if name in outcomes]:
        report.show_targets(outcomes, own)
    if not options.other:
        print("\nNot measured: a release. Add AGAINST=0.5.")
    print("\nLoad averages of 1 and 5 minutes: {:.1f}, {:.1f}".format(*os.getloadavg()))
    for name, outcome in outcomes.items():
        if error := next((one.error for one in outcome.queries if one.error), None):
            print(f"The first error of {name}: {' '.join(error.split())}")
    # The faults of another program are a result.
    if any(report.faults(outcomes[name]) for name in (NO_CACHE, *OWN) if name in outcomes):
        sys.exit("tenants: some queries have failed, or gave a wrong answer")


if __name__ == "__main__":
    main()
