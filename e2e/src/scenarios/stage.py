"""stage.py write|read: a table in the Dataset `stage`, with Spark."""

import socket
import sys

from pyspark.sql import SparkSession  # type: ignore[import-not-found]

TABLE = "forebay://stage/rows"

spark = SparkSession.builder.getOrCreate()
if sys.argv[1] == "write":
    numbers = spark.range(0, 100_000, numPartitions=8).rdd
    rows = numbers.map(lambda row: (row.id, socket.gethostname()))
    rows.toDF(["id", "host"]).write.parquet(TABLE)
found = spark.read.parquet(TABLE).selectExpr("count(*)", "sum(id)", "count(distinct host)").first()
print("rows, sum, writers:", *found)
spark.stop()
