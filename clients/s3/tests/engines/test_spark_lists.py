"""`python -m forebay.tables` on tables from which Spark has deleted rows without rewriting files.

The tables are in directories (`make test-s3 ENGINE=spark`).
"""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import spark
from lists import listed
from testbed import Testbed, testbed

DELTA = "'delta.enableDeletionVectors' = 'true'"
ICEBERG = "'write.delete.mode' = 'merge-on-read'"
# The properties of each table, and the end of the names of its files of deleted rows.
TABLES = {
    "delta": (DELTA, ".bin"),
    "delta_prefixes": (f"{DELTA}, 'delta.randomizeFilePrefixes' = 'true'", ".bin"),
    "iceberg_2": (f"{ICEBERG}, 'format-version' = '2'", "-deletes.parquet"),
    "iceberg_3": (f"{ICEBERG}, 'format-version' = '3'", ".puffin"),
}


@pytest.fixture
def bed() -> Iterator[Testbed]:
    with testbed() as bed:
        yield bed


def settings(root: Path) -> spark.Settings:
    return {"spark.jars": spark.jars("TABLE_FORMATS")} | spark.DELTA | spark.iceberg(f"file:{root}")


def test_a_query_needs_all_listed_files_and_no_others(bed: Testbed, tmp_path: Path) -> None:
    formats = {table: table.partition("_")[0] for table in TABLES}
    names = {
        table: f"delta.`{tmp_path}/db/{table}`" if formats[table] == "delta" else f"lake.db.{table}"
        for table in TABLES
    }
    rows = "SELECT id, concat('12:0', id % 3, ' ü') AS day FROM range(0, 300, 1, 1)"
    statements = []
    for table, (properties, _) in TABLES.items():
        create = f"CREATE TABLE {names[table]} USING {formats[table]} PARTITIONED BY (day)"
        statements.append(f"{create} TBLPROPERTIES ({properties}) AS {rows}")
        # One delete for each of the days 0 and 1.
        statements += [f"DELETE FROM {names[table]} WHERE id = {n}" for n in (30, 31)]
    spark.query(bed, settings(tmp_path), *statements)

    where = "day >= '12:01'"
    for table, (_, suffix) in TABLES.items():
        root = tmp_path / "db" / table
        lines = listed(bed, formats[table], root, "--where", where)
        needed = {Path(line.removeprefix("file://")) for line in lines}
        stored = {
            file
            for file in root.rglob("[!.]*.*")
            if file.is_file() and not {"metadata", "_delta_log"} & {*file.parts}
        }
        assert needed < stored
        assert sorted(file.name.endswith(suffix) for file in needed) == [False, False, True], table
        for file in stored - needed:
            file.unlink()

    queries = [f"SELECT sum(id) FROM {name} WHERE {where}" for name in names.values()]
    expected = sum(n for n in range(300) if n % 3 and n != 31)
    assert spark.query(bed, settings(tmp_path), *queries) == [[[expected]]] * len(TABLES)


def test_equality_deletes_are_those_that_iceberg_plans(bed: Testbed, tmp_path: Path) -> None:
    result = tmp_path / "planned.json"
    days = 1, 3, 4, 5
    spark.Job(bed, settings(tmp_path), "equality_deletes.py", "lake.db.t", result, *days).finish()
    planned = json.loads(result.read_text())
    assert [len(files) for files in planned] == [3, 2, 1, 0]
    for day, files in zip(days, planned, strict=True):
        lines = listed(bed, "iceberg", tmp_path / "db/t", "--where", f"day = {day}")
        assert lines == [file.replace("file:", "file://") for file in files]
