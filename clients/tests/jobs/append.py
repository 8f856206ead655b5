"""append.py TABLE NODE FIFO WRITERS COMMITS: threads append one row with each commit."""

import sys
from concurrent.futures import ThreadPoolExecutor

from pyspark.sql import SparkSession

table, node, fifo = sys.argv[1:4]
writers, commits = map(int, sys.argv[4:])
spark = SparkSession.builder.getOrCreate()


def append(writer: int) -> None:
    session = spark.newSession()
    for commit in range(commits):
        session.sql(f"INSERT INTO {table} VALUES ({node}, {writer}, {commit})")


spark.sql(f"SELECT * FROM {table}").collect()
# Opening a FIFO waits for its other end, so both nodes start together.
with open(fifo, "w" if node == "0" else "r"), ThreadPoolExecutor(writers) as threads:
    list(threads.map(append, range(writers)))
