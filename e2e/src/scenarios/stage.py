"""stage.py write|read: a table in the Dataset `stage`, with Spark."""

import sys

from pyspark.sql import SparkSession  # type: ignore[import-not-found]

TABLE = "forebay://stage/rows"
HOST = "java_method('java.lang.System', 'getenv', 'HOSTNAME')"

spark = SparkSession.builder.getOrCreate()
if sys.argv[1] == "write":
    numbers = spark.range(0, 100_000, numPartitions=8)
    numbers.selectExpr("id", f"{HOST} as host").write.parquet(TABLE)
found = spark.read.parquet(TABLE).selectExpr("count(*)", "sum(id)", "count(distinct host)").first()
print("rows, sum, writers:", *found)
spark.stop()
