"""scan.py URI: reads all files twice with Spark, and prints where the tasks have run."""

import json
import sys
import tempfile
from pathlib import Path

from pyspark.sql import SparkSession  # type: ignore[import-not-found]

SCANS = ["first", "second"]


def main(uri: str, log: Path) -> None:
    settings = {
        "spark.eventLog.enabled": "true",
        "spark.eventLog.dir": log.as_uri(),
        "spark.eventLog.compress": "false",
        "spark.eventLog.rolling.enabled": "false",
        # One task for each file: Spark packs small files into tasks regardless of their locations.
        "spark.sql.files.openCostInBytes": "128m",
    }
    spark = SparkSession.builder.config(map=settings).getOrCreate()
    sizes = {}
    for scan in SCANS:
        files = spark.read.format("binaryFile").option("recursiveFileLookup", "true").load(uri)
        spark.sparkContext.setJobDescription(scan)
        sizes[scan] = sum(row[0] for row in files.selectExpr("length(content)").collect())
        spark.sparkContext.setJobDescription(None)
    spark.stop()

    events = [json.loads(line) for line in next(log.glob("spark-*")).read_text().splitlines()]
    for scan in SCANS:
        jobs = [e for e in events if e["Event"] == "SparkListenerJobStart"]
        jobs = [job for job in jobs if job["Properties"].get("spark.job.description") == scan]
        stages = {stage for job in jobs for stage in job["Stage IDs"]}
        ended = [e for e in events if e["Event"] == "SparkListenerTaskEnd"]
        tasks = [e["Task Info"] for e in ended if e["Stage ID"] in stages]
        local = sum(task["Locality"] == "NODE_LOCAL" for task in tasks)
        hosts = len({task["Host"] for task in tasks})
        places = f"{hosts} hosts, {len(tasks)} tasks, {local} NODE_LOCAL"
        print(f"{scan} scan: {sizes[scan]} bytes, {places}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        main(sys.argv[1], Path(directory))
