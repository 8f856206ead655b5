"""Spark with S3A, unmodified, on the gateway (`make test-s3 ENGINE=spark`)."""

import json
import os
import subprocess
from pathlib import Path

import pandas as pd
import pytest
import spark
from formats import Delta
from lake import MAGIC_COMMITTER, Lake, recipes, s3a
from spark import Job, Settings
from testbed import Service
from warehouse import Warehouse

SUMMARY = "count(*), sum(crc32(md5(string(id))))"
ROWS = "SELECT id, id % 3 AS day FROM range(100000)"


def on(service: Service) -> Settings:
    return s3a(service) | {
        "spark.jars": spark.jars("S3A", "TABLE_FORMATS"),
        "spark.hadoop.fs.s3.impl": "org.apache.hadoop.fs.s3a.S3AFileSystem",
    }


def test_parquet_with_the_default_committer_is_read_only_once(lake: Lake) -> None:
    table = "s3a://events/table"
    Job(lake.bed, on(lake.serve()), "parquet.py", table).finish()
    assert [key for key in lake.keys("table") if key.startswith(("_", "."))] == ["_SUCCESS"]
    query, expected = spark.parquet_summary(table)
    settings = on(lake.serve(writable=False))
    assert lake.read_twice(lambda: spark.query(lake.bed, settings, query)) == [[expected]] * 2


def test_files_are_written_and_renamed_in_a_bucket_with_kms(kms_lake: Lake) -> None:
    """The default committer renames each file from a temporary directory."""
    *_, expected, served = spark.query(
        kms_lake.bed,
        on(kms_lake.serve()),
        f"CREATE TABLE t USING parquet LOCATION 's3a://events/t' AS {ROWS}",
        f"SELECT {SUMMARY} FROM ({ROWS})",
        f"SELECT {SUMMARY} FROM t",
    )
    assert served == expected
    assert any("_temporary" in request for request in kms_lake.requests())
    keys = [key for key in kms_lake.keys("t") if key]
    assert [key for key in keys if not key.startswith("part-")] == ["_SUCCESS"]
    assert {kms_lake.head(f"t/{key}")["ServerSideEncryption"] for key in keys} == {"aws:kms"}


def test_the_recipe(lake: Lake, tmp_path: Path) -> None:
    lake.put("2026/a.parquet", pd.DataFrame({"id": range(42)}).to_parquet())
    (recipe,) = (recipe for recipe in recipes("sh") if recipe.startswith("spark-sql"))
    variables = {"SPARK_DIST_CLASSPATH": f"{os.environ['S3A']}/*", "SPARK_LOCAL_IP": "127.0.0.1"}
    environment = lake.bed.environment | lake.serve().variables | variables
    output = subprocess.check_output(["sh", "-c", recipe], env=environment, cwd=tmp_path)
    assert output.split()[-1] == b"42"


def test_the_magic_committer_copies_nothing(lake: Lake, minio: str) -> None:
    *_, expected, served = spark.query(
        lake.bed,
        on(lake.serve()) | MAGIC_COMMITTER,
        f"CREATE TABLE t USING parquet PARTITIONED BY (day) LOCATION 's3a://events/t' AS {ROWS}",
        f"SELECT {SUMMARY} FROM ({ROWS})",
        f"SELECT {SUMMARY} FROM t",
    )
    query = f"SELECT {SUMMARY} FROM parquet.`s3a://lake/{lake.prefix}/t`"
    assert [served] == spark.query(lake.bed, on(Service(minio)), query) == [expected]
    assert json.loads(lake.get("t/_SUCCESS"))["committer"] == "magic"
    assert not any("_temporary" in request for request in lake.requests())
    assert [key for key in lake.keys("t") if "__magic" in key] == lake.uploads() == []


@pytest.mark.parametrize("table_format", ["delta", "iceberg"])
def test_a_table_with_absolute_paths_moves_between_store_and_gateway(
    lake: Lake, minio: str, table_format: str
) -> None:
    home = f"s3://lake/{lake.prefix}/tables"
    table, settings = f"delta.`{home}/t`", spark.DELTA
    if table_format == "iceberg":
        table, settings = "lake.db.t", spark.iceberg(home)
    direct, summary = on(Service(minio)) | settings, f"SELECT {SUMMARY} FROM {table}"
    create = f"CREATE TABLE {table} USING {table_format} PARTITIONED BY (day) AS {ROWS}"
    spark.query(lake.bed, direct, create)

    *_, expected, served = spark.query(
        lake.bed,
        on(lake.serve()) | settings,
        f"INSERT INTO {table} SELECT id, 3 FROM range(100000, 101000)",
        f"DELETE FROM {table} WHERE id % 7 = 0",
        f"SELECT {SUMMARY} FROM range(101000) WHERE id % 7 != 0",
        summary,
    )
    assert [served] == spark.query(lake.bed, direct, summary) == [expected]


def test_delta_takes_turns_with_an_outside_writer(warehouse: Warehouse, tmp_path: Path) -> None:
    """Delta Lake numbers a commit after those that it lists, and uploads it without a condition.

    One job is both writers, so that no listing expires while Java starts. To Spark, the two URLs
    are unrelated tables on different endpoints.
    """
    table = Delta(tmp_path)
    direct = warehouse.direct
    table.create(direct, [0])
    gateway = warehouse.gateway("write=through", name="events")
    inserts = [
        f"INSERT INTO delta.`s3a://{route.path(table.key)}` VALUES ({number}, {number % 2})"
        for number, route in enumerate([gateway, direct, gateway, direct, gateway], 1)
    ]
    settings = on(gateway.service) | s3a(direct.service, warehouse.bucket) | spark.DELTA
    spark.query(warehouse.bed, settings, *inserts)
    assert table.query(direct) == [*range(6)]
    assert table.query(gateway) == [*range(6)]
