"""query.py RESULT QUERY...: writes the rows of each query to the file RESULT, as JSON."""

import json
import sys
from pathlib import Path

from pyspark.sql import SparkSession

result, *queries = sys.argv[1:]
spark = SparkSession.builder.getOrCreate()
Path(result).write_text(json.dumps([spark.sql(query).collect() for query in queries]))
