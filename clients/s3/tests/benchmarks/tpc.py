"""Prints the times of TPC-H and TPC-DS, from a slow store and through Forebay."""

import argparse
import json
import math
import os
import statistics
import subprocess
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import results
import spark
from lake import MAGIC_COMMITTER, client, duckdb_on, duckdb_with, isolate, s3a
from spark import Job, Rows, Settings
from testbed import Proxy, Service, Testbed, testbed
from tpc_tables import generate

STORE_DELAY_MS = 20
LOCAL, STORE, MINIO = "local directory", f"store at {STORE_DELAY_MS} ms", "MinIO without delay"
GATEWAY, MOUNT = "Forebay's gateway", "Forebay's mount"
COLD, WARM = "first pass, Forebay's cache is empty", "later passes"
OUTPUT = "SELECT id, id % 8 AS day FROM range(0, 200000, 1, 2)"
OUTPUT_ROUNDS = 3


@dataclass
class Source:
    """The directory with the tables, the S3 service of its URL, and what counts its requests."""

    url: str
    service: Service | None = None
    store: Proxy | None = None


@dataclass
class Step:
    source: str
    sql: str
    # The table in which its time and requests count. Only queries count in percentiles.
    table: str | None = None
    is_query: bool = False
    start: float = 0
    end: float = 0
    rows: Rows = field(default_factory=list)

    @property
    def seconds(self) -> float:
        return self.end - self.start


def generate_tpch(bed: Testbed, directory: Path, scale: float) -> list[str]:
    with duckdb_with("tpch") as generator:
        return generate(generator, "tpch", scale, directory, bed.work)


def generate_tpcds(bed: Testbed, directory: Path, scale: float) -> list[str]:
    """In a process of its own, because TPCDS_PYTHON has an older version of DuckDB."""
    command = [os.environ["TPCDS_PYTHON"], Path(__file__).with_name("tpc_tables.py")]
    command += ["tpcds", str(scale), directory, bed.work]
    queries = json.loads(subprocess.check_output(command, env=bed.environment))
    # An alias of query 90 is a keyword in the DuckDB that runs it.
    return [query.replace(") AT,", ') "at",') for query in queries]


GENERATORS = {"TPC-H": generate_tpch, "TPC-DS": generate_tpcds}


class Suite:
    """The tables at one scale, in a directory and in MinIO."""

    def __init__(self, bed: Testbed, name: str, scale: float) -> None:
        self.bed = bed
        self.minio = Service(bed.minio())
        self._slow_store = bed.proxy(self.minio.endpoint, STORE_DELAY_MS)
        directory = bed.directory("tables")
        self.queries = GENERATORS[name](bed, directory, scale)
        self.tables = sorted(table.name for table in directory.iterdir())
        files = list(directory.glob("*/*"))
        size = sum(file.stat().st_size for file in files)
        self.description = (
            f"{name} at scale {scale:g}: {size / 1e6:.0f} MB of Parquet in {len(files)} files"
        )
        # S3A takes its endpoint from the name of the bucket, so MinIO needs two.
        s3 = client(self.minio)
        s3.create_bucket(Bucket="near")
        for bucket in "lake", "near":
            for file in files:
                s3.upload_file(file, bucket, f"tables/{file.relative_to(directory)}")
        self.sources = {
            LOCAL: Source(str(directory)),
            MINIO: Source("s3://near/tables", self.minio),
            **self.through_slow_store("tables", cache=f"{max(4 * size, 1 << 30)}B"),
        }
        os.sync()

    def through_slow_store(self, prefix: str, *options: str, cache: str) -> dict[str, Source]:
        gateway, mount = (self.bed.proxy(self.minio.endpoint, STORE_DELAY_MS) for _ in range(2))
        uri, options = f"s3://lake/{prefix}", (*options, "path_style=true", "sync=1h", "strict=off")
        served = self.bed.gateway(
            {prefix: uri}, f"endpoint={gateway.endpoint}", *options, cache=cache
        )
        self.bed.local(prefix, uri, f"endpoint={mount.endpoint}", *options, cache=cache)
        return {
            STORE: Source(uri, self._slow_store, self._slow_store),
            GATEWAY: Source(f"s3://{prefix}", served, gateway),
            MOUNT: Source(str(self.bed.claims / prefix), None, mount),
        }

    def one_pass(self, table: str | None, *sources: str) -> list[Step]:
        turns = in_turns(self.queries, sources)
        return [Step(source, query, table, is_query=True) for query, source in turns]


def in_turns[T](items: Iterable[T], sources: Sequence[str]) -> Iterator[tuple[T, str]]:
    """Pairs each item with all sources, which take turns to be the first."""
    for number, item in enumerate(items):
        for turn in range(len(sources)):
            yield item, sources[(number + turn) % len(sources)]


def on_files(query: str, url: str, names: Sequence[str]) -> str:
    """Returns the query for DuckDB, with each table defined as a directory below `url`."""
    # Unlike views, these touch only the tables that the query uses.
    table = "{1} AS NOT MATERIALIZED (FROM '{0}/{1}/*.parquet')"
    tables = ", ".join(table.format(url, name) for name in names)
    return f"WITH {tables} FROM ({query.rstrip().rstrip(';')})"


def run_duckdb(suite: Suite, warm_passes: int) -> None:
    sources = LOCAL, STORE, GATEWAY, MOUNT
    steps = suite.one_pass(COLD, *sources)
    for _ in range(warm_passes):
        steps += suite.one_pass(WARM, *sources)
    for step in steps:
        source = suite.sources[step.source]
        sql = on_files(step.sql, source.url, suite.tables)
        # A new database for each query, so that DuckDB's own cache of remote files is empty.
        with duckdb_on(source.service or suite.minio) as connection:
            step.start = time.time()
            step.rows = connection.sql(sql).fetchall()
            step.end = time.time()
    report_queries(f"DuckDB, {suite.description}", suite, steps, {})


def run_spark(suite: Suite) -> None:
    output = suite.through_slow_store("out", "write=through", cache="1GiB")
    settings = spark.FOREBAY | {
        "spark.jars": f"{os.environ['FOREBAY_JAR']},{spark.jars('S3A')}",
        "spark.driver.memory": "4g",
        "spark.hadoop.fs.forebay.root": str(suite.bed.claims),
        "spark.hadoop.fs.s3a.committer.name": "magic",
        # Enough for all queries, so that no source pays for compiling them.
        "spark.sql.codegen.cache.maxEntries": "10000",
    }
    for source in *suite.sources.values(), output[GATEWAY]:
        if source.service:
            settings |= s3a(source.service, source.url.split("/")[2])

    def url(source: Source) -> str:
        return source.url.replace("s3:", "s3a:").replace(f"{suite.bed.claims}/", "forebay://")

    def views(table: str | None, *names: str) -> list[Step]:
        view = "CREATE OR REPLACE TEMPORARY VIEW {1} USING parquet OPTIONS (path '{0}/{1}')"
        return [
            Step(name, view.format(url(suite.sources[name]), one), table)
            for one, name in in_turns(suite.tables, names)
        ]

    # The pass that does not count is for Java's compiler.
    steps = []
    for table, sources in [
        (None, [MINIO]),
        (COLD, [LOCAL, STORE, GATEWAY, MOUNT]),
        (WARM, [LOCAL, MINIO, GATEWAY, MOUNT]),
    ]:
        steps += views(table, *sources) + suite.one_pass(table, *sources)

    writes = []
    for committer, names in ("default", [STORE, GATEWAY, MOUNT]), ("magic", [STORE, GATEWAY]):
        if committer == "magic":
            sql = [f"SET {key}={value}" for key, value in MAGIC_COMMITTER.items()]
            writes += [Step(name, one) for name in names for one in sql if "spark.sql" in one]
        for _, name in in_turns(range(OUTPUT_ROUNDS), names):
            table = f"t{len(writes)}"
            create = f"CREATE TABLE {table} USING parquet PARTITIONED BY (day)"
            create += f" LOCATION '{url(output[name])}/{table}' AS {OUTPUT}"
            check = Step(name, f"SELECT count(*), sum(id * day) FROM {table}", is_query=True)
            writes += [Step(name, create, f"{committer} committer"), check]

    submit(suite.bed, settings, steps + writes)
    targets = {MOUNT: (LOCAL, 0.95), GATEWAY: (MINIO, 1.0)}
    report_queries(f"Spark, {suite.description}; the mount is forebay://", suite, steps, targets)
    assert len({str(step.rows) for step in writes if step.is_query}) == 1, "the outputs differ"
    report_writes(output, writes)


def submit(bed: Testbed, settings: Settings, steps: list[Step]) -> None:
    plan, result = bed.work / "plan.json", bed.work / "result.json"
    plan.write_text(json.dumps([[step.source, step.sql] for step in steps]))
    Job(bed, settings, "timed.py", plan, result, java="").finish(seconds=None)
    for step, outcome in zip(steps, json.loads(result.read_text()), strict=True):
        step.start, step.end, step.rows = outcome


def tables_of(steps: list[Step]) -> dict[str, dict[str, list[Step]]]:
    """Groups the steps that count by table and source, in the order of the rows."""
    tables: dict[str, dict[str, list[Step]]] = {}
    order = [LOCAL, STORE, MINIO, GATEWAY, MOUNT]
    for step in steps:
        if step.table:
            tables.setdefault(step.table, {}).setdefault(step.source, []).append(step)
    return {name: {one: rows[one] for one in order if one in rows} for name, rows in tables.items()}


def requests(source: Source, steps: list[Step], runs: float) -> str:
    """Returns the requests to the store in one run."""
    if not source.store:
        return "-"
    return f"{sum(len(source.store.requests(step.start, step.end)) for step in steps) / runs:,.0f}"


def verdict(ratio: float, target: float, baseline: str) -> str:
    return f"{ratio:.2f} x {baseline}, target {results.verdict(ratio, target)}"


def report_queries(
    title: str, suite: Suite, steps: list[Step], targets: dict[str, tuple[str, float]]
) -> None:
    print(f"\n{title}")
    print(f"Seconds and requests to the store are for one pass over {len(suite.queries)} queries")
    for table, rows in tables_of(steps).items():
        results.header(table, "Seconds", "p50, ms", "p99, ms", "Requests", "Speed", "Target")
        totals = {name: sum(step.seconds for step in own) for name, own in rows.items()}
        for name, own in rows.items():
            times = sorted(1000 * step.seconds for step in own if step.is_query)
            passes = len(times) / len(suite.queries)
            p50, p99 = (times[math.ceil(share * len(times)) - 1] for share in (0.5, 0.99))
            cells = [name, f"{totals[name] / passes:.1f}", f"{p50:,.0f}", f"{p99:,.0f}"]
            cells.append(requests(suite.sources[name], own, passes))
            judged = ""
            if table == WARM and name in targets:
                baseline, target = targets[name]
                judged = verdict(totals[baseline] / totals[name], target, baseline)
            results.row(*cells, f"{totals[LOCAL] / totals[name]:.2f}", judged)
    differing = [
        number
        for number, query in enumerate(suite.queries, 1)
        if len({canonical(step.rows) for step in steps if step.sql == query}) > 1
    ]
    assert not differing, f"the results of the queries {differing} differ"


def report_writes(sources: dict[str, Source], steps: list[Step]) -> None:
    print(f"\nSpark writes 16 files in 8 partitions; medians of {OUTPUT_ROUNDS} alternating runs")
    for table, rows in tables_of(steps).items():
        results.header(table, "Seconds", "Requests", "Target")
        times = {name: statistics.median(one.seconds for one in own) for name, own in rows.items()}
        for name, own in rows.items():
            judged = "" if name == STORE else verdict(times[STORE] / times[name], 1.0, STORE)
            results.row(name, f"{times[name]:.1f}", requests(sources[name], own, len(own)), judged)


def canonical(rows: Rows) -> str:
    """The last digits of a sum of floats depend on the order of its terms."""
    texts = ([f"{one:.6g}" if isinstance(one, float) else str(one) for one in row] for row in rows)
    return str(sorted(texts))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--suite", choices=GENERATORS, default="TPC-H")
    for name in "duckdb", "spark":
        parser.add_argument(f"--{name}", type=float, metavar="SCALE", help="0 leaves it out")
    parser.add_argument("--warm-passes", type=int, default=2, help="of DuckDB [default: 2]")
    options = parser.parse_args()
    if options.spark and options.suite != "TPC-H":
        parser.error("Spark runs only TPC-H")
    isolate()
    if options.duckdb:
        with testbed() as bed:
            run_duckdb(Suite(bed, options.suite, options.duckdb), options.warm_passes)
    if options.spark:
        with testbed() as bed:
            run_spark(Suite(bed, options.suite, options.spark))


if __name__ == "__main__":
    main()
