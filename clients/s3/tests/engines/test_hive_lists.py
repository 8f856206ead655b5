"""`python -m forebay.tables hive` on a real metastore (`make test-s3 ENGINE=presto`)."""

import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest
from formats import SCHEMA, rows
from hive_metastore.ttypes import FieldSchema, Partition, SerDeInfo, StorageDescriptor, Table
from lake import client
from lists import iceberg_options, iceberg_properties, listed, refusal, run
from metastore import Metastore
from pyiceberg.catalog.hive import HiveCatalog
from pyiceberg.catalog.sql import SqlCatalog
from testbed import Testbed, testbed
from warehouse import Warehouse


class Hive(Warehouse):
    def __init__(self, bed: Testbed, minio: str) -> None:
        super().__init__(bed, minio)
        self.root = f"s3a://{self.bucket}"
        self.metastore = Metastore(bed, self.direct.service, f"{self.root}/warehouse")

    def create(self, location: str, partitions: dict[str, str] | None = None, kind="string") -> str:
        """`partitions` has the location for each value of `day`. Returns the table's name."""

        def at(location: str) -> StorageDescriptor:
            return StorageDescriptor([FieldSchema("id", "bigint")], location, serdeInfo=SerDeInfo())

        name = f"t{uuid.uuid4().hex}"
        table = Table(name, "default", sd=at(location), parameters={"EXTERNAL": "TRUE"})
        table.tableType = "EXTERNAL_TABLE"
        table.partitionKeys = [FieldSchema("day", kind)] if partitions else []
        with self.metastore.client() as metastore:
            metastore.create_table(table)
            for day, place in (partitions or {}).items():
                metastore.add_partition(Partition([day], "default", name, sd=at(place)))
        return f"default.{name}"

    def put(self, *keys: str) -> list[str]:
        for key in keys:
            client(self.direct.service).put_object(Bucket=self.bucket, Key=key, Body=b"1")
        return [f"{self.root}/{key}" for key in keys]

    def command(self, table: str, *more: str) -> list[object]:
        store = iceberg_options(self.direct.service)
        return [self.bed, "hive", table, "--metastore", self.metastore.uri, *store, *more]


@pytest.fixture(scope="module")
def hive(minio: str) -> Iterator[Hive]:
    with testbed() as bed:
        yield Hive(bed, minio)


def test_the_partitions_say_where_the_files_are(hive: Hive) -> None:
    old = hive.put("a/day=2026-01-01/0")
    recent = hive.put("a/day=2026-01-02/0", "a/day=2026-01-02/bucket/1", "moved/12%3A00 #?ü/0")
    hive.put("a/day=2026-01-02/_SUCCESS", "a/day=2026-01-02/.hive-staging/0", "a/day=dropped/0")
    partitions = {day: f"{hive.root}/a/day={day}" for day in ("2026-01-01", "2026-01-02")}
    partitions["2026-01-03"] = f"{hive.root}/moved/12%3A00 #?ü"
    table = hive.create(f"{hive.root}/a", partitions)
    assert listed(*hive.command(table)) == old + recent
    assert listed(*hive.command(table, "--where", "day >= '2026-01-02'")) == recent
    assert listed(*hive.command(table, "--where", "day > '2027'")) == []
    relative = "--where", "day = '2026-01-01'", "--relative-to", f"s3://{hive.bucket}/a"
    assert listed(*hive.command(table, *relative)) == ["day=2026-01-01/0"]


@pytest.mark.parametrize(
    ("kind", "days", "where"),
    [("int", ["9", "10"], "day > 9"), ("date", ["2026-01-09", "2026-01-10"], "day > 2026-01-09")],
)
def test_keys_of_other_types(hive: Hive, kind: str, days: list[str], where: str) -> None:
    files = hive.put(*(f"{kind}/day={day}/0" for day in days))
    partitions = {day: f"{hive.root}/{kind}/day={day}" for day in days}
    table = hive.create(f"{hive.root}/{kind}", partitions, kind)
    assert listed(*hive.command(table, "--where", where)) == files[1:]


def test_a_table_in_a_directory_without_partitions(hive: Hive, tmp_path: Path) -> None:
    (tmp_path / "0").touch()
    table = hive.create(f"file:{tmp_path}")
    assert listed(*hive.command(table)) == [f"file://{tmp_path}/0"]
    assert "it has no partitions; remove --where" in refusal(*hive.command(table, "--where=id=1"))


def test_a_partition_without_files_is_reported(hive: Hive) -> None:
    files = hive.put("b/day=1/0")
    table = hive.create(f"{hive.root}/b", {day: f"{hive.root}/b/day={day}" for day in "12"})
    done = run(*hive.command(table))
    assert (done.returncode, done.stdout.splitlines()) == (0, files)
    assert f"no files in 1 of 2 locations, such as {hive.root}/b/day=2\n" in done.stderr


def test_an_iceberg_table_of_the_metastore(hive: Hive, tmp_path: Path) -> None:
    properties = iceberg_properties(hive.direct.service)
    # This metastore has no tables for locks, which a commit would need.
    other = SqlCatalog("other", uri=f"sqlite:///{tmp_path}/catalog", **properties)
    other.create_namespace("default")
    table = other.create_table("default.ice", SCHEMA, location=hive.direct.url("ice"))
    table.append(rows([1]))
    catalog = HiveCatalog("hive", uri=hive.metastore.uri, **properties)
    catalog.register_table("default.ice", table.metadata_location)
    assert refusal(*hive.command("default.ice")).endswith("use the command `iceberg`")
    options = f"--option=uri={hive.metastore.uri}", *iceberg_options(hive.direct.service)
    (task,) = table.scan().plan_files()
    assert listed(hive.bed, "iceberg", "default.ice", *options) == [task.file.file_path]


def test_mistakes_get_one_line(hive: Hive) -> None:
    table = hive.create(f"{hive.root}/c", {"1": f"{hive.root}/c/day=1"})
    assert "cannot find default.nope in thrift://" in refusal(*hive.command("default.nope"))
    for where in "id = 1", "day >":
        message = refusal(*hive.command(table, "--where", where))
        assert message.endswith("--where can compare only day")
    message = refusal(*hive.command(table, "--option=s3.secret-access-key=wrong"))
    assert message.startswith(f"cannot list {hive.root}/c/day=1: ")
