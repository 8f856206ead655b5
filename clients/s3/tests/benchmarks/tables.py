"""Prints what strict metadata gains and costs: answers during commits, TPC-H, and Spark's writes.

All sources take turns in one run, so the load of the machine affects them alike.
"""

import argparse
import os
import statistics
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from urllib.parse import parse_qs, urlsplit

import results
import spark
import tpc
from formats import Delta, Iceberg
from lake import client, isolate
from testbed import Testbed, testbed
from tpc import STORE_DELAY_MS, Step, in_turns
from warehouse import CountedRoute, Warehouse, query_during_commits

THIS = "this build"
QUERIES = 73
MAX_REQUESTS = 400
# With these, the table gets 10 and 18 commits.
COMMIT_INTERVALS = 7, 4

# The name of each program, and the test bed that starts it.
Builds = dict[str, Testbed]


def kind_of(request: str) -> str:
    method, target = request.split(" ", 1)
    return "LIST" if "list-type" in parse_qs(urlsplit(target).query) else method


def by_kind(requests: Sequence[str], runs: int = 1) -> str:
    counts = Counter(map(kind_of, requests))
    return ", ".join(f"{count / runs:,.0f} {kind}" for kind, count in sorted(counts.items()))


def measure_commits(builds: Builds, minio: str, _: argparse.Namespace) -> None:
    for commit_every in COMMIT_INTERVALS:
        print(f"\n{QUERIES} queries on the gateway; an outside commit after every {commit_every}")
        for table_format in Iceberg, Delta:
            warehouse = Warehouse(builds[THIS], minio)
            readers = {"no cache": warehouse.uncached()}
            readers |= {name: warehouse.gateway(bed=bed) for name, bed in builds.items()}
            readers[f"{THIS}, sync=always"] = warehouse.gateway("sync=always")
            table = table_format(warehouse.bed.work)
            tallies = query_during_commits(table, warehouse.direct, readers, QUERIES, commit_every)
            columns = "Fresh", "Stale", "Failed", "Requests", "By kind", "Target"
            results.header(table_format.__name__, *columns)
            for name, tally in tallies.items():
                counts = tally.fresh, tally.stale, len(tally.errors), len(tally.requests)
                is_met = tally.fresh == QUERIES and len(tally.requests) <= MAX_REQUESTS
                verdict = f"all fresh with {MAX_REQUESTS} requests: {'met' if is_met else 'MISSED'}"
                figures = (f"{count:,}" for count in counts)
                results.row(name, *figures, by_kind(tally.requests), verdict * (name == THIS))


def measure_tpch(builds: Builds, minio: str, options: argparse.Namespace) -> None:
    warehouse = Warehouse(builds[THIS], minio, STORE_DELAY_MS)
    directory = warehouse.bed.directory("tables")
    queries = tpc.generate_tpch(warehouse.bed, directory, options.scale)
    tables = [table.name for table in directory.iterdir()]
    files = list(directory.glob("*/*"))
    store = client(warehouse.direct.service)
    for file in files:
        store.upload_file(file, warehouse.bucket, f"tpch/{file.relative_to(directory)}")
    routes = {"no cache": warehouse.uncached()}
    for serve in warehouse.gateway, warehouse.mount:
        routes |= {f"{serve.__name__}, {name}": serve(bed=bed) for name, bed in builds.items()}

    passes = []
    for _ in range(1 + options.rounds):
        steps = [Step(name, query) for query, name in in_turns(queries, list(routes))]
        for step in steps:
            route = routes[step.source]
            with route.duckdb() as connection:
                sql = tpc.on_files(step.sql, route.url("tpch"), tables)
                step.start = time.time()
                step.rows = connection.sql(sql).fetchall()
                step.end = time.time()
        passes.append(steps)
    answers = {(step.sql, tpc.canonical(step.rows)) for steps in passes for step in steps}
    assert len(answers) == len(queries), "the results of a query differ"

    size = sum(file.stat().st_size for file in files)
    print(f"\nDuckDB, TPC-H at scale {options.scale:g}: {size / 1e6:.0f} MB in {len(files)} files")
    report(f"a warm pass over {len(queries)} queries", routes, passes[1:])


def measure_spark(builds: Builds, minio: str, options: argparse.Namespace) -> None:
    bed = builds[THIS]
    routes = {}
    for name, build in builds.items():
        warehouse = Warehouse(bed, minio, STORE_DELAY_MS)
        routes[f"mount, {name}"] = warehouse.mount("write=through", bed=build)
    settings = spark.FOREBAY | {
        "spark.jars": os.environ["FOREBAY_JAR"],
        "spark.hadoop.fs.forebay.root": str(bed.claims),
    }
    # The first round is for Java's compiler.
    rounds = range(1 + options.rounds)
    creates = [[] for _ in rounds]
    appends = [[] for _ in rounds]
    steps = []
    for number, name in in_turns(rounds, list(routes)):
        table = f"t{len(steps)}"
        url = routes[name].url(f"warehouse/{table}").replace(f"{bed.claims}/", "forebay://")
        create = f"CREATE TABLE {table} USING parquet PARTITIONED BY (day) LOCATION '{url}'"
        creates[number].append(Step(name, f"{create} AS {tpc.OUTPUT}"))
        appends[number].append(Step(name, f"INSERT INTO {table} {tpc.OUTPUT}"))
        check = Step(name, f"SELECT count(*), sum(id * day) FROM {table}", is_query=True)
        steps += [creates[number][-1], appends[number][-1], check]
    tpc.submit(bed, settings, steps)
    assert len({str(step.rows) for step in steps if step.is_query}) == 1, "the outputs differ"

    print("\nSpark writes 16 files in 8 partitions to forebay://, with the default committer")
    report("a new table", routes, creates[1:])
    report("an append to it", routes, appends[1:])


def report(title: str, routes: dict[str, CountedRoute], rounds: list[list[Step]]) -> None:
    title += f"; store at {STORE_DELAY_MS} ms; {len(rounds)} rounds"
    results.header(title, "Seconds, median", "Range", "Requests, mean", "By kind")
    for name, route in routes.items():
        own = [[step for step in steps if step.source == name] for steps in rounds]
        seconds = [sum(step.seconds for step in steps) for steps in own]
        requests = [
            request
            for steps in own
            for step in steps
            for request in route.store.requests(step.start, step.end)
        ]
        results.row(
            name,
            f"{statistics.median(seconds):.1f}",
            f"{min(seconds):.1f} to {max(seconds):.1f}",
            f"{len(requests) / len(rounds):,.0f}",
            by_kind(requests, len(rounds)),
        )


PARTS = {"commits": measure_commits, "tpch": measure_tpch, "spark": measure_spark}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=PARTS, action="append", help="[default: all]")
    parser.add_argument("--other", metavar="PROGRAM", help="another forebay to measure beside this")
    parser.add_argument("--other-name", default="other", help="in the tables [default: other]")
    parser.add_argument("--scale", type=float, default=0.1, help="of TPC-H [default: 0.1]")
    parser.add_argument("--rounds", type=int, default=3, help="of tpch and spark [default: 3]")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    isolate()
    for part in options.only or PARTS:
        with testbed() as bed, ExitStack() as cleanup:
            minio = bed.minio()
            builds = {THIS: bed}
            if options.other:
                other = cleanup.enter_context(testbed(bed.claims, options.other))
                builds = {options.other_name: other} | builds
            PARTS[part](builds, minio, options)
            print("\nLoad averages of 1 and 5 minutes: {:.1f}, {:.1f}".format(*os.getloadavg()))


if __name__ == "__main__":
    main()
