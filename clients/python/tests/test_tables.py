"""pandas, pyarrow and DuckDB, unmodified, on `forebay://`."""

import io
import os

import duckdb
import fsspec
import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.parquet as pq
import pytest
from servers import on_both_paths

ROWS = 200_000
EVENTS = pd.DataFrame(
    {
        "id": np.arange(ROWS),
        "user": [f"user-{n % 997}" for n in range(ROWS)],
        "value": np.random.default_rng(1).random(ROWS),
    }
)


OFFLINE = {"autoinstall_known_extensions": False}


def duckdb_on(fs):
    connection = duckdb.connect(config={**OFFLINE, "threads": 8})
    connection.register_filesystem(fs)
    return connection


def query(source):
    with duckdb_on(fsspec.filesystem("forebay")) as connection:
        return connection.sql(f"SELECT * FROM '{source}' ORDER BY id").df()


def query_the_mount():
    source = f"{os.environ['FSSPEC_FOREBAY_ROOT']}/data/events/*.parquet"
    with duckdb.connect(config=OFFLINE) as connection:
        return connection.sql(f"SELECT * FROM '{source}' ORDER BY id").df()


def scan():
    dataset = ds.dataset("data/events", filesystem=fsspec.filesystem("forebay"))
    return dataset.to_table().to_pandas()


BY_URL = {
    "pandas-parquet": lambda: pd.read_parquet("forebay://data/events"),
    "pandas-csv": lambda: pd.read_csv("forebay://data/events.csv"),
    "pyarrow-dataset": scan,
    "duckdb-parquet": lambda: query("forebay://data/events/*.parquet"),
    "duckdb-csv": lambda: query("forebay://data/events.csv"),
}
READERS = {**BY_URL, "duckdb-mount": query_the_mount}


@pytest.fixture(scope="module")
def files():
    files = {"events.csv": EVENTS.to_csv(index=False).encode()}
    for part in range(4):
        rows = EVENTS[part * ROWS // 4 : (part + 1) * ROWS // 4]
        files[f"events/{part}.parquet"] = rows.to_parquet(index=False, row_group_size=10_000)
    return files


@pytest.mark.parametrize(
    ("access", "reader"),
    [*(("mount", name) for name in READERS), *(("gateway", name) for name in BY_URL)],
)
def test_a_table_is_read_from_the_bucket_only_once(cold_claim, store, files, reader):
    cold_claim(files)
    before = store.requests()
    pd.testing.assert_frame_equal(READERS[reader](), EVENTS)
    cold = store.requests()
    assert len(cold) > len(before)
    pd.testing.assert_frame_equal(READERS[reader](), EVENTS)
    assert store.requests() == cold


@on_both_paths
def test_threads_of_duckdb_get_the_right_sum(cold_claim):
    content = EVENTS[["id"]].to_parquet(row_group_size=2500, compression=None, use_dictionary=False)
    cold_claim({"ids.parquet": content})
    for _ in range(30):
        with duckdb_on(fsspec.filesystem("forebay")) as connection:
            total = connection.sql("SELECT sum(id) FROM 'forebay://data/ids.parquet'").fetchall()
        assert total == [(sum(range(ROWS)),)]


def write_with_pandas(fs, path):
    EVENTS.to_parquet(f"forebay://{path}", storage_options=fs.storage_options)


def write_with_pyarrow(fs, path):
    pq.write_table(pa.Table.from_pandas(EVENTS), path, filesystem=fs)


def write_with_duckdb(fs, path):
    with duckdb_on(fs) as connection:
        connection.from_df(EVENTS).write_parquet(f"forebay://{path}")


@pytest.mark.parametrize("write", [write_with_pandas, write_with_pyarrow, write_with_duckdb])
@on_both_paths
def test_a_written_and_replaced_table_is_in_the_bucket(fs, folder, bucket, write):
    path = f"{folder}/new/events.parquet"
    for _ in range(2):
        write(fs, path)
        pd.testing.assert_frame_equal(pd.read_parquet(io.BytesIO(bucket.get(path))), EVENTS)
    assert fs.find(folder) == [path]


@on_both_paths
def test_a_partitioned_table_is_written_and_filtered(fs, folder):
    table, url = EVENTS.assign(day=EVENTS.id % 3), f"forebay://{folder}/events"
    table.to_parquet(url, partition_cols=["day"], index=False, storage_options=fs.storage_options)
    day = pd.read_parquet(url, filters=[("day", "=", 1)], storage_options=fs.storage_options)
    assert day.id.tolist() == [*range(1, ROWS, 3)]
