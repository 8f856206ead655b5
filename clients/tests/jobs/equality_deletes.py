"""equality_deletes.py TABLE RESULT DAY...: commits equality deletes, as Flink does.

Spark's SQL writes none, so this uses Iceberg's Java API. For each day, RESULT gets the
files that Iceberg itself plans to read, as JSON. Planning opens no delete file, so none is written.
"""

import json
import sys
from pathlib import Path

from pyspark.sql import SparkSession

name, result, *days = sys.argv[1:]
spark = SparkSession.builder.getOrCreate()
iceberg = spark._jvm.org.apache.iceberg


def load():
    return iceberg.spark.Spark3Util.loadIcebergTable(spark._jsparkSession, name)


def delete(file: str, partition: str = "") -> None:
    table = load()
    table.refresh()
    columns = spark.sparkContext._gateway.new_array(spark._jvm.int, 1)
    columns[0] = table.schema().findField("id").fieldId()
    builder = iceberg.FileMetadata.deleteFileBuilder(table.spec()).ofEqualityDeletes(columns)
    builder.withPath(f"{table.location()}/data/{file}.parquet")
    builder.withFileSizeInBytes(1).withRecordCount(1)
    if partition:
        builder.withPartitionPath(partition)
    table.newRowDelta().addDeletes(builder.build()).commit()


def planned(day: int) -> list[str]:
    table = load()
    table.refresh()
    scan = table.newScan().filter(iceberg.expressions.Expressions.equal("day", day))
    tasks = scan.planFiles().iterator()
    return sorted({file.location() for task in tasks for file in (task.file(), *task.deletes())})


spark.sql(f"CREATE TABLE {name} (id INT, day INT) USING iceberg PARTITIONED BY (day)")
spark.sql(f"INSERT INTO {name} VALUES (1, 1), (2, 2)")
delete("of-day-1", "day=1")
delete("of-day-2", "day=2")
delete("before-day-3", "day=3")
spark.sql(f"INSERT INTO {name} VALUES (3, 3)")
load().updateSpec().removeField("day").commit()
delete("of-all-days")
spark.sql(f"INSERT INTO {name} VALUES (4, 4)")
Path(result).write_text(json.dumps([planned(int(day)) for day in days]))
