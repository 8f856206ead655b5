"""pyarrow, pandas, Polars, DuckDB and deltalake, unmodified, on the gateway."""

import io
import subprocess
import sys
from collections.abc import Callable

import deltalake
import numpy as np
import pandas as pd
import polars as pl
import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.fs
import pytest
from lake import Lake, digest, duckdb_on
from testbed import Service

# Large enough for multipart uploads.
ROWS = 1_000_000
EVENTS = pd.DataFrame(
    {"id": np.arange(ROWS), "day": np.arange(ROWS) % 3, "x": np.random.default_rng(1).random(ROWS)}
)


def hash_of(frame: pd.DataFrame) -> str:
    ordered = frame[list(EVENTS)].astype(EVENTS.dtypes).sort_values("id")
    return digest(pd.util.hash_pandas_object(ordered, index=False).to_numpy().tobytes())


def arrow(service: Service) -> pyarrow.fs.S3FileSystem:
    return pyarrow.fs.S3FileSystem(
        endpoint_override=service.endpoint,
        access_key=service.key,
        secret_key=service.secret,
        region="us-east-1",
    )


def s3fs(service: Service) -> dict[str, object]:
    """pandas passes these to s3fs. A new instance has no listings of an earlier read."""
    names = {"endpoint_url": service.endpoint, "key": service.key, "secret": service.secret}
    return {**names, "skip_instance_cache": True}


def delta(service: Service) -> dict[str, str]:
    options = {"AWS_ENDPOINT_URL": service.endpoint, "AWS_ALLOW_HTTP": "true"}
    return service.variables | options


def polars(service: Service) -> dict[str, str]:
    """Without a region, Polars would ask Amazon for that of the bucket."""
    key = {"aws_access_key_id": service.key, "aws_secret_access_key": service.secret}
    return {**key, "aws_endpoint_url": service.endpoint, "aws_region": "us-east-1"}


def read_with_pyarrow(service: Service) -> pd.DataFrame:
    return ds.dataset("events/table", filesystem=arrow(service)).to_table().to_pandas()


def read_with_pandas(service: Service) -> pd.DataFrame:
    return pd.read_parquet("s3://events/table", storage_options=s3fs(service))


def read_with_polars(service: Service) -> pd.DataFrame:
    table = pl.scan_parquet("s3://events/table/*.parquet", storage_options=polars(service))
    return table.collect().to_pandas()


def read_with_duckdb(service: Service) -> pd.DataFrame:
    with duckdb_on(service) as connection:
        return connection.sql("SELECT * FROM 's3://events/table/*.parquet'").df()


def write_with_pyarrow(service: Service) -> None:
    table = pa.Table.from_pandas(EVENTS)
    options = {"format": "parquet", "existing_data_behavior": "delete_matching"}
    ds.write_dataset(table, "events/table", filesystem=arrow(service), **options)


def write_with_pandas(service: Service) -> None:
    EVENTS.to_parquet("s3://events/table/all.parquet", storage_options=s3fs(service))


def write_with_polars(service: Service) -> None:
    table = pl.from_pandas(EVENTS)
    table.write_parquet("s3://events/table/all.parquet", storage_options=polars(service))


def write_with_duckdb(service: Service) -> None:
    with duckdb_on(service) as connection:
        connection.from_df(EVENTS).write_parquet("s3://events/table/all.parquet")


Read = Callable[[Service], pd.DataFrame]


@pytest.mark.parametrize(
    "read", [read_with_pyarrow, read_with_pandas, read_with_polars, read_with_duckdb]
)
def test_a_table_is_read_from_the_store_only_once(lake: Lake, read: Read) -> None:
    for day, rows in EVENTS.groupby("day"):
        lake.put(f"table/{day}.parquet", rows.to_parquet(index=False, row_group_size=50_000))
    gateway = lake.serve()
    assert lake.read_twice(lambda: hash_of(read(gateway))) == [hash_of(EVENTS)] * 2


@pytest.mark.parametrize(
    ("write", "read"),
    [
        (write_with_pyarrow, read_with_duckdb),
        (write_with_pandas, read_with_pyarrow),
        (write_with_duckdb, read_with_pandas),
        (write_with_polars, read_with_polars),
    ],
)
def test_a_written_and_replaced_table_is_in_the_store(
    lake: Lake, write: Callable[[Service], None], read: Read
) -> None:
    gateway = lake.serve()
    for _ in range(2):
        write(gateway)
        (key,) = filter(None, lake.keys("table"))
        stored = pd.read_parquet(io.BytesIO(lake.get(f"table/{key}")))
        assert hash_of(stored) == hash_of(read(gateway)) == hash_of(EVENTS)
    assert lake.uploads() == []


def test_a_delta_table_is_written_compacted_and_read_only_once(lake: Lake) -> None:
    uri, options = "s3://events/delta", delta(lake.serve())
    for rows in EVENTS[:1000], EVENTS[1000:]:
        deltalake.write_deltalake(
            uri, rows, mode="append", partition_by=["day"], storage_options=options
        )
    table = deltalake.DeltaTable(uri, storage_options=options)
    table.optimize.compact()
    table.create_checkpoint()
    table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)
    assert sum(key.startswith("day=") for key in lake.keys("delta")) == 3

    options = delta(lake.serve(writable=False))
    hashes = lake.read_twice(lambda: hash_of(scan(uri, options).to_pandas()))
    assert hashes == [hash_of(EVENTS)] * 2


def scan(uri: str, options: dict[str, str]) -> pa.Table:
    table = deltalake.DeltaTable(uri, storage_options=options)
    return pa.table(
        deltalake.QueryBuilder().register("t", table).execute("SELECT * FROM t").read_all()
    )


WRITERS, COMMITS = 8, 8
# Processes, because the writers of one process would share its runtime.
WRITER = """
import sys, deltalake
from arro3.core import Array, DataType, Table

writer, commits = map(int, sys.argv[1:])
patience = deltalake.CommitProperties(max_commit_retries=1000)
print("ready", flush=True)
sys.stdin.read()
for n in range(commits):
    row = Table.from_pydict({"id": Array([writer * commits + n], DataType.int64())})
    deltalake.write_deltalake("s3://events/delta", row, mode="append", commit_properties=patience)
"""


def test_eight_delta_writers_on_two_gateways_lose_no_commit(lake: Lake, minio: str) -> None:
    gateways = lake.serve_twice()
    schema = pa.schema({"id": pa.int64()})
    deltalake.DeltaTable.create("s3://events/delta", schema, storage_options=delta(gateways[0]))
    writers = []
    for n in range(WRITERS):
        writer = subprocess.Popen(
            [sys.executable, "-c", WRITER, str(n), str(COMMITS)],
            env=lake.bed.environment | delta(gateways[n % 2]),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        writers.append(lake.bed.cleanup.enter_context(writer))
        lake.bed.cleanup.callback(writer.kill)
    assert [writer.stdout.readline() for writer in writers] == [b"ready\n"] * WRITERS
    for writer in writers:
        writer.stdin.close()
    assert [writer.wait() for writer in writers] == [0] * WRITERS

    places = [("s3://events/delta", gateway) for gateway in gateways]
    for uri, service in [*places, (f"s3://lake/{lake.prefix}/delta", Service(minio))]:
        assert sorted(scan(uri, delta(service))["id"].to_pylist()) == [*range(WRITERS * COMMITS)]
    log = [key for key in lake.keys("delta/_delta_log") if key.endswith(".json")]
    assert log == [f"{version:020}.json" for version in range(1 + WRITERS * COMMITS)]
    history = deltalake.DeltaTable(
        "s3://events/delta", storage_options=delta(gateways[0])
    ).history()
    retries = [commit.get("operationMetrics", {}).get("num_retries") for commit in history]
    assert any(retries), "the writers never competed"
