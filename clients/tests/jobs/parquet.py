"""parquet.py TABLE: writes partitioned Parquet, replaces one partition, and appends to another."""

import sys

from pyspark.sql import SparkSession

table = sys.argv[1]
spark = SparkSession.builder.getOrCreate()
rows = spark.range(0, 200_000, numPartitions=4).selectExpr(
    "id", "md5(string(id)) AS text", "concat('12:0', id % 5, ' größe') AS part"
)
rows.write.partitionBy("part").parquet(table)

replaced = rows.where("id % 10 = 0")
replaced.write.partitionBy("part").option("partitionOverwriteMode", "dynamic").parquet(
    table, mode="overwrite"
)
rows.where("id = 1").write.partitionBy("part").parquet(table, mode="append")
