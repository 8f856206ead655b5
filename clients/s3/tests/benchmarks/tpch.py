"""Prints the times of TPC-H with DuckDB and Spark, from a slow store and through Forebay."""

import argparse
import json
import math
import os
import statistics
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

import spark
from lake import MAGIC_COMMITTER, client, duckdb_on, duckdb_with, isolate, s3a
from spark import Job, Rows, Settings
from testbed import Proxy, Service, Testbed, testbed

T = TypeVar("T")

STORE_DELAY_MS = 20
TABLES = "customer", "lineitem", "nation", "orders", "part", "partsupp", "region", "supplier"
LOCAL, STORE, MINIO = "local directory", f"store at {STORE_DELAY_MS} ms", "MinIO without delay"
GATEWAY, MOUNT = "Forebay's gateway", "Forebay's mount"
COLD, WARM = "first pass, Forebay's cache is empty", "later passes"
DUCKDB_WARM_PASSES = 2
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


class Tpch:
    """The tables at one scale, in a directory and in MinIO."""

    def __init__(self, bed: Testbed, scale: float) -> None:
        self.bed = bed
        self.minio = Service(bed.minio())
        self._slow_store = bed.proxy(self.minio.endpoint, STORE_DELAY_MS)
        directory = bed.directory("tables")
        with duckdb_with("tpch") as generator:
            generator.execute(f"SET temp_directory = '{bed.work}'; CALL dbgen(sf = {scale})")
            self.queries = [
                row[0] for row in generator.sql("SELECT query FROM tpch_queries()").fetchall()
            ]
            for table in TABLES:
                options = "FORMAT parquet, FILE_SIZE_BYTES '32MB'"
                generator.sql(f"COPY {table} TO '{directory}/{table}' ({options})")
        files = list(directory.glob("*/*"))
        size = sum(file.stat().st_size for file in files)
        self.description = f"scale {scale:g}: {size / 1e6:.0f} MB of Parquet in {len(files)} files"
        # S3A takes its endpoint from the name of the bucket, so MinIO needs two.
        s3 = client(self.minio)
        s3.create_bucket(Bucket="near")
        for bucket in "lake", "near":
            for file in files:
                s3.upload_file(file, bucket, f"tpch/{file.relative_to(directory)}")
        self.sources = {
            LOCAL: Source(str(directory)),
            MINIO: Source("s3://near/tpch", self.minio),
            **self.through_slow_store("tpch", cache=f"{max(4 * size, 1 << 30)}B"),
        }
        os.sync()

    def through_slow_store(self, prefix: str, *options: str, cache: str) -> dict[str, Source]:
        gateway, mount = (self.bed.proxy(self.minio.endpoint, STORE_DELAY_MS) for _ in range(2))
        uri, options = f"s3://lake/{prefix}", (*options, "path_style=true", "sync=1h")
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


def in_turns(items: Iterable[T], sources: Sequence[str]) -> Iterator[tuple[T, str]]:
    """Pairs each item with all sources, which take turns to be the first."""
    for number, item in enumerate(items):
        for turn in range(len(sources)):
            yield item, sources[(number + turn) % len(sources)]


def run_duckdb(tpch: Tpch) -> None:
    sources = LOCAL, STORE, GATEWAY, MOUNT
    steps = tpch.one_pass(COLD, *sources)
    for _ in range(DUCKDB_WARM_PASSES):
        steps += tpch.one_pass(WARM, *sources)
    for step in steps:
        source = tpch.sources[step.source]
        # Unlike views, these touch only the tables that the query uses.
        table = "{1} AS NOT MATERIALIZED (FROM '{0}/{1}/*.parquet')"
        tables = ", ".join(table.format(source.url, name) for name in TABLES)
        sql = f"WITH {tables} FROM ({step.sql.rstrip().rstrip(';')})"
        # A new database for each query, so that DuckDB's own cache of remote files is empty.
        with duckdb_on(source.service or tpch.minio) as connection:
            step.start = time.time()
            step.rows = connection.sql(sql).fetchall()
            step.end = time.time()
    report_queries(f"DuckDB, {tpch.description}", tpch, steps, {})


def run_spark(tpch: Tpch) -> None:
    output = tpch.through_slow_store("out", "write=through", cache="1GiB")
    settings = spark.FOREBAY | {
        "spark.jars": f"{os.environ['FOREBAY_JAR']},{spark.jars('S3A')}",
        "spark.driver.memory": "4g",
        "spark.hadoop.fs.forebay.root": str(tpch.bed.claims),
        "spark.hadoop.fs.s3a.committer.name": "magic",
        # Enough for all queries, so that no source pays for compiling them.
        "spark.sql.codegen.cache.maxEntries": "10000",
    }
    for source in *tpch.sources.values(), output[GATEWAY]:
        if source.service:
            settings |= s3a(source.service, source.url.split("/")[2])

    def url(source: Source) -> str:
        return source.url.replace("s3:", "s3a:").replace(f"{tpch.bed.claims}/", "forebay://")

    def views(table: str | None, *names: str) -> list[Step]:
        view = "CREATE OR REPLACE TEMPORARY VIEW {1} USING parquet OPTIONS (path '{0}/{1}')"
        return [
            Step(name, view.format(url(tpch.sources[name]), one), table)
            for one, name in in_turns(TABLES, names)
        ]

    # The pass that does not count is for Java's compiler.
    steps = []
    for table, sources in [
        (None, [MINIO]),
        (COLD, [LOCAL, STORE, GATEWAY, MOUNT]),
        (WARM, [LOCAL, MINIO, GATEWAY, MOUNT]),
    ]:
        steps += views(table, *sources) + tpch.one_pass(table, *sources)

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

    submit(tpch.bed, settings, steps + writes)
    targets = {MOUNT: (LOCAL, 0.95), GATEWAY: (MINIO, 1.0)}
    report_queries(f"Spark, {tpch.description}; the mount is forebay://", tpch, steps, targets)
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
    return f"  {ratio:.2f} x {baseline}, target {target}: {'met' if ratio >= target else 'MISSED'}"


def report_queries(
    title: str, tpch: Tpch, steps: list[Step], targets: dict[str, tuple[str, float]]
) -> None:
    for number, query in enumerate(tpch.queries, 1):
        results = {canonical(step.rows) for step in steps if step.sql == query}
        assert len(results) == 1, f"the results of query {number} differ"
    print(f"\n{title}\nSeconds and requests to the store are those of one pass over all 22 queries")
    for table, rows in tables_of(steps).items():
        print(f"\n{table:<38}{'seconds':>8}{'p50 ms':>8}{'p99 ms':>8}{'requests':>9}{'speed':>7}")
        totals = {name: sum(step.seconds for step in own) for name, own in rows.items()}
        for name, own in rows.items():
            times = sorted(1000 * step.seconds for step in own if step.is_query)
            passes = len(times) / len(tpch.queries)
            p50, p99 = (times[math.ceil(share * len(times)) - 1] for share in (0.5, 0.99))
            row = f"{name:<38}{totals[name] / passes:>8.1f}{p50:>8,.0f}{p99:>8,.0f}"
            row += f"{requests(tpch.sources[name], own, passes):>9}"
            row += f"{totals[LOCAL] / totals[name]:>7.2f}"
            if table == WARM and name in targets:
                baseline, target = targets[name]
                row += verdict(totals[baseline] / totals[name], target, baseline)
            print(row, flush=True)


def report_writes(sources: dict[str, Source], steps: list[Step]) -> None:
    print(f"\nSpark writes 16 files in 8 partitions; medians of {OUTPUT_ROUNDS} alternating runs")
    for table, rows in tables_of(steps).items():
        print(f"\n{table:<38}{'seconds':>8}{'requests':>9}")
        times = {name: statistics.median(one.seconds for one in own) for name, own in rows.items()}
        for name, own in rows.items():
            row = f"{name:<38}{times[name]:>8.1f}{requests(sources[name], own, len(own)):>9}"
            print(row if name == STORE else row + verdict(times[STORE] / times[name], 1.0, STORE))


def canonical(rows: Rows) -> str:
    """The last digits of a sum of floats depend on the order of its terms."""
    texts = ([f"{one:.6g}" if isinstance(one, float) else str(one) for one in row] for row in rows)
    return str(sorted(texts))


def main() -> None:
    engines: dict[str, Callable[[Tpch], None]] = {"duckdb": run_duckdb, "spark": run_spark}
    parser = argparse.ArgumentParser(description=__doc__)
    for name in engines:
        parser.add_argument(f"--{name}", type=float, metavar="SCALE", help="0 leaves it out")
    scales = vars(parser.parse_args())
    isolate()
    for name, run in engines.items():
        if scales[name]:
            with testbed() as bed:
                run(Tpch(bed, scales[name]))


if __name__ == "__main__":
    main()
