"""Runs the programs of the directory `jobs` with the `spark-submit` of PATH."""

import hashlib
import json
import os
import signal
import subprocess
import zlib
from pathlib import Path

from testbed import Testbed

JOBS = Path(__file__).resolve().parent / "jobs"
JOB_SECONDS = 900
DELTA = {
    "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
    "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
    "spark.databricks.delta.snapshotPartitions": "1",
    # Otherwise the writers of one driver would take turns.
    "spark.databricks.delta.commitLock.enabled": "false",
}
FOREBAY = {
    "spark.hadoop.fs.forebay.impl": "io.forebay.hadoop.ForebayFileSystem",
    "spark.hadoop.fs.AbstractFileSystem.forebay.impl": "io.forebay.hadoop.ForebayFs",
}
# The optimizing compiler costs a short job more than it gains.
SHORT_JOB = "-XX:TieredStopAtLevel=1"

Settings = dict[str, str]
Rows = list[list[object]]


class Job:
    """Starts a job in local mode."""

    def __init__(
        self, bed: Testbed, settings: Settings, job: str, *arguments: object, java: str = SHORT_JOB
    ) -> None:
        directory = bed.directory("spark")
        settings = {
            "spark.sql.shuffle.partitions": "2",
            "spark.ui.enabled": "false",
            "spark.local.dir": str(directory),
            "spark.driver.extraJavaOptions": f"{java} -Djava.io.tmpdir={directory}",
        } | settings
        command = ["spark-submit", "--master", "local[2]"]
        for key, value in settings.items():
            command += ["--conf", f"{key}={value}"]
        self._log = directory / "log"
        with open(self._log, "w") as log:
            self._process = subprocess.Popen(
                [*command, JOBS / job, *map(str, arguments)],
                cwd=directory,
                env=bed.environment | {"SPARK_LOCAL_IP": "127.0.0.1"},
                stdout=log,
                stderr=log,
                process_group=0,
            )
        bed.cleanup.callback(self._kill)

    def finish(self, seconds: float | None = JOB_SECONDS) -> None:
        status = self._process.wait(seconds)
        lines = self._log.read_text(errors="replace").splitlines()
        problems = [line for line in lines if " INFO " not in line and line[:1] != "\t"]
        assert status == 0, "\n".join(problems[-60:])

    def _kill(self) -> None:
        if self._process.poll() is None:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()


def query(bed: Testbed, settings: Settings, *queries: str) -> list[Rows]:
    """Runs SQL in a new job, and returns the rows of each query."""
    result = bed.directory("result") / "rows.json"
    Job(bed, settings, "query.py", result, *queries).finish()
    return json.loads(result.read_text())


def iceberg(warehouse: str) -> Settings:
    """The settings for Iceberg's Hadoop catalog, under the name `lake`."""
    return {
        "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.lake.type": "hadoop",
        "spark.sql.catalog.lake.warehouse": warehouse,
    }


def jars(*variables: str) -> str:
    """The value of `spark.jars` for the directories that these environment variables name."""
    return ",".join(str(jar) for name in variables for jar in Path(os.environ[name]).glob("*.jar"))


def parquet_summary(table: str) -> tuple[str, Rows]:
    """Returns a query on the table that parquet.py writes, and its result."""
    ids = [n for n in range(200_000) if n % 5 or n % 10 == 0] + [1]
    expected = []
    for part in range(5):
        texts = [hashlib.md5(b"%d" % n).hexdigest() for n in ids if n % 5 == part]
        checksum = sum(zlib.crc32(text.encode()) for text in texts)
        expected.append([f"12:0{part} größe", len(texts), checksum])
    columns = "part, count(*), sum(crc32(text))"
    return f"SELECT {columns} FROM parquet.`{table}` GROUP BY part ORDER BY part", expected
