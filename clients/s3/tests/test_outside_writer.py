"""Tables that another program changes directly in the bucket, while Forebay has them cached.

No test waits or retries: the first query after a commit must return what the bucket has.
"""

from collections.abc import Callable
from pathlib import Path

import pytest
from formats import (
    Delta,
    DuckLake,
    Hudi,
    Iceberg,
    IcebergWithHint,
    Parquet,
    ParquetWithFixedNames,
    Route,
    Table,
)
from lake import client
from warehouse import Warehouse, query_during_commits

FORMATS = [Delta, Iceberg, IcebergWithHint, Hudi, DuckLake, Parquet, ParquetWithFixedNames]
WRITABLE = "write=through"

Serve = Callable[..., Route]
on_gateway_and_mount = pytest.mark.parametrize("serve", [Warehouse.gateway, Warehouse.mount])


@on_gateway_and_mount
@pytest.mark.parametrize("table_format", FORMATS)
def test_a_query_sees_outside_commits(
    warehouse: Warehouse, tmp_path: Path, table_format: type[Table], serve: Serve
) -> None:
    table = table_format(tmp_path)
    table.create(warehouse.direct, [2])
    reader = serve(warehouse)
    assert table.query(reader) == [2]
    table.append(warehouse.direct, [4])
    assert table.query(reader) == [2, 4], "a file in a known partition"
    table.append(warehouse.direct, [3])
    assert table.query(reader) == [2, 3, 4], "a new partition"
    # Each file has one row, so its size does not reveal that it was replaced.
    table.overwrite(warehouse.direct, [6, 7])
    assert table.query(reader) == [6, 7], "an overwrite"


@pytest.mark.parametrize("table_format", [Delta, IcebergWithHint, ParquetWithFixedNames])
def test_a_query_in_a_writable_mount_sees_outside_commits(
    warehouse: Warehouse, tmp_path: Path, table_format: type[Table]
) -> None:
    """The kernel caches names and content of writable mounts by other rules."""
    table = table_format(tmp_path)
    table.create(warehouse.direct, [2])
    reader = warehouse.mount(WRITABLE)
    assert table.query(reader) == [2]
    table.append(warehouse.direct, [3])
    assert table.query(reader) == [2, 3]
    table.overwrite(warehouse.direct, [4, 5])
    assert table.query(reader) == [4, 5]


@pytest.mark.parametrize(
    ("table_format", "serve"),
    [
        (Parquet, Warehouse.gateway),
        (Parquet, Warehouse.mount),
        (Delta, Warehouse.gateway),
        (Iceberg, Warehouse.gateway),
    ],
)
def test_an_overwrite_removes_the_rows_of_an_outside_append(
    warehouse: Warehouse, tmp_path: Path, table_format: type[Table], serve: Serve
) -> None:
    table = table_format(tmp_path)
    table.create(warehouse.direct, [0, 1])
    writer = serve(warehouse, WRITABLE)
    assert table.query(writer) == [0, 1]
    table.append(warehouse.direct, [2, 3])
    table.overwrite(writer, [4, 5])
    assert table.query(warehouse.direct) == [4, 5]
    assert table.query(writer) == [4, 5]


def test_a_writer_that_lists_for_a_free_name_overwrites_no_outside_commit(
    warehouse: Warehouse,
) -> None:
    """Delta Lake commits like this on Spark with S3A: no condition protects its PUT."""
    bucket = warehouse.bucket
    log = "orders/_delta_log/"
    store = client(warehouse.direct.service)
    writers = {"gateway": client(warehouse.gateway(WRITABLE).service), "outside": store}
    authors = [*writers] * 4
    for author in authors:
        version = writers[author].list_objects_v2(Bucket=bucket, Prefix=log)["KeyCount"]
        writers[author].put_object(Bucket=bucket, Key=f"{log}{version:020}.json", Body=author)
    commits = store.list_objects_v2(Bucket=bucket, Prefix=log)["Contents"]
    assert [warehouse.direct.get(commit["Key"]).decode() for commit in commits] == authors


@pytest.mark.parametrize("table_format", [Delta, Iceberg])
def test_a_writer_on_the_gateway_takes_turns_with_an_outside_writer(
    warehouse: Warehouse, tmp_path: Path, table_format: type[Table]
) -> None:
    table = table_format(tmp_path)
    gateway = warehouse.gateway(WRITABLE)
    table.create(gateway, [0])
    for number in 1, 3:
        table.append(warehouse.direct, [number])
        table.append(gateway, [number + 1])
    assert table.query(warehouse.direct) == [*range(5)]
    assert table.query(gateway) == [*range(5)]


@on_gateway_and_mount
@pytest.mark.parametrize("events", [[], ["events=feed"]], ids=["without_events", "feed"])
def test_a_query_sees_the_commit_of_another_cluster(
    warehouse: Warehouse, tmp_path: Path, events: list[str], serve: Serve
) -> None:
    """The feed reports a commit about two seconds later, which is too late for these queries."""
    tables = Delta(tmp_path, "warehouse/delta"), Iceberg(tmp_path, "warehouse/iceberg")
    writer = warehouse.gateway(WRITABLE, *events)
    for table in tables:
        table.create(writer, [0])
    reader = serve(warehouse, *events)
    for table in tables:
        assert table.query(reader) == [0]
        for number in 1, 2:
            table.append(writer, [number])
            assert table.query(reader) == [*range(number + 1)], table.key


@pytest.mark.parametrize("table_format", [Delta, Iceberg])
def test_fresh_queries_cost_few_requests(
    warehouse: Warehouse, tmp_path: Path, table_format: type[Table]
) -> None:
    queries = 33
    # 400 requests for 73 queries, with a commit after every fourth one.
    limit = queries * 400 // 73
    readers = {"gateway": warehouse.gateway(), "no cache": warehouse.uncached()}
    table = table_format(tmp_path)
    tallies = query_during_commits(table, warehouse.direct, readers, queries, commit_every=4)
    gateway = tallies["gateway"]
    assert (gateway.fresh, gateway.stale, gateway.errors) == (queries, 0, [])
    assert len(gateway.requests) <= limit, "\n".join(gateway.requests)
    assert len(tallies["no cache"].requests) > 3 * limit, "the limit is too close to no cache"
