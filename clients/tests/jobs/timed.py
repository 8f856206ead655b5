"""timed.py PLAN RESULT: runs a JSON list of [session, SQL], and writes each [start, end, rows]."""

import json
import sys
import time
from collections import defaultdict
from pathlib import Path

from pyspark.sql import SparkSession

plan, result = map(Path, sys.argv[1:])
sessions = defaultdict(SparkSession.builder.getOrCreate().newSession)
results = []
for session, sql in json.loads(plan.read_text()):
    start = time.time()
    rows = sessions[session].sql(sql).collect()
    results.append([start, time.time(), rows])
result.write_text(json.dumps(results, default=str))
