"""Unmodified engines on forebay://, with MinIO as the under store (`make hadoop-engines`)."""

import hashlib
import itertools
import json
import os
import signal
import subprocess
import tempfile
import unittest
import zlib
from pathlib import Path

from testbed import testbed

JAR = os.environ["FOREBAY_JAR"]
FORMATS = sorted(map(str, Path(os.environ["TABLE_FORMATS"]).glob("*.jar")))
JOBS = Path(__file__).resolve().parent / "jobs"
JOB_SECONDS = 900
WRITERS_PER_NODE, COMMITS = 4, 4

SPARK = {
    "spark.hadoop.fs.forebay.impl": "io.forebay.hadoop.ForebayFileSystem",
    "spark.hadoop.fs.AbstractFileSystem.forebay.impl": "io.forebay.hadoop.ForebayFs",
    "spark.sql.shuffle.partitions": "2",
    "spark.ui.enabled": "false",
}
DELTA = {
    "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
    "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
    "spark.databricks.delta.snapshotPartitions": "1",
    # Otherwise the writers of one driver would take turns.
    "spark.databricks.delta.commitLock.enabled": "false",
}
ICEBERG = {
    "spark.sql.catalog.lake": "org.apache.iceberg.spark.SparkCatalog",
    "spark.sql.catalog.lake.type": "hadoop",
    "spark.sql.catalog.lake.warehouse": "forebay://lake/iceberg",
}
HIVE = {
    "spark.sql.catalogImplementation": "hive",
    "spark.sql.warehouse.dir": "forebay://lake/warehouse",
}

Settings = dict[str, str]
Rows = list[list[object]]


class Engines(unittest.TestCase):
    """Jobs see one of the mounts as forebay://lake."""

    def run(self, result: unittest.TestResult | None = None) -> unittest.TestResult | None:
        # After Ctrl-C, unittest would skip its own cleanups.
        with testbed() as self.bed:
            return super().run(result)

    def setUp(self) -> None:
        self.endpoint = f"endpoint={self.bed.minio()}"
        self.bed.two_nodes("s3://lake", self.endpoint, "write=through")

    def mount_bucket(self) -> Path:
        """A new read-only mount, which knows only what the bucket has."""
        self.bed.local("bucket", "s3://lake", self.endpoint)
        return self.bed.claims / "bucket"

    def submit(
        self, mount: str, settings: Settings, job: str, *arguments: object
    ) -> tuple[subprocess.Popen[bytes], Path]:
        directory = Path(tempfile.mkdtemp(dir=self.bed.work))
        settings = SPARK | settings | {"spark.local.dir": str(directory)}
        settings["spark.hadoop.fs.forebay.mount.lake"] = str(self.bed.claims / mount)
        command = ["spark-submit", "--master", "local[2]", "--jars", ",".join([JAR, *FORMATS])]
        command += [
            "--driver-java-options",
            f"-XX:TieredStopAtLevel=1 -Djava.io.tmpdir={directory}",
        ]
        for key, value in settings.items():
            command += ["--conf", f"{key}={value}"]
        with open(directory / "log", "w") as log:
            process = subprocess.Popen(
                [*command, JOBS / job, *map(str, arguments)],
                cwd=directory,
                env=self.bed.environment | {"SPARK_LOCAL_IP": "127.0.0.1"},
                stdout=log,
                stderr=log,
                process_group=0,
            )
        self.bed.cleanup.callback(kill_group, process)
        return process, directory / "log"

    def finish(self, *jobs: tuple[subprocess.Popen[bytes], Path]) -> None:
        for process, log in jobs:
            status = process.wait(JOB_SECONDS)
            lines = log.read_text(errors="replace").splitlines()
            problems = [line for line in lines if " INFO " not in line and line[:1] != "\t"]
            self.assertEqual(status, 0, "\n".join(problems[-60:]))

    def query(self, mount: str, settings: Settings, *queries: str) -> list[Rows]:
        result = self.bed.work / "result.json"
        self.finish(self.submit(mount, settings, "query.py", result, *queries))
        return json.loads(result.read_text())

    def append_on_two_nodes(self, settings: Settings, table: str) -> Rows:
        """Returns the rows that the table must have afterwards."""
        fifo = self.bed.work / "start"
        os.mkfifo(fifo)
        sizes = WRITERS_PER_NODE, COMMITS
        jobs = [
            self.submit(f"node-{n}", settings, "append.py", table, n, fifo, *sizes) for n in "01"
        ]
        self.finish(*jobs)
        return [list(row) for row in itertools.product(range(2), *map(range, sizes))]

    def test_parquet(self) -> None:
        self.finish(self.submit("node-0", {}, "parquet.py", "forebay://lake/table"))
        ids = [n for n in range(200_000) if n % 5 or n % 10 == 0] + [1]
        expected = []
        for part in range(5):
            texts = [hashlib.md5(b"%d" % n).hexdigest() for n in ids if n % 5 == part]
            checksum = sum(zlib.crc32(text.encode()) for text in texts)
            expected.append([f"12:0{part} größe", len(texts), checksum])

        bucket = self.mount_bucket()
        query = (
            "SELECT part, count(*), sum(crc32(text)) FROM parquet.`forebay://lake/table`"
            " GROUP BY part ORDER BY part"
        )
        for mount in "node-1", "bucket":
            self.assertEqual(self.query(mount, {}, query), [expected])
        others = [p.name for p in bucket.glob("table/**/*") if "part" not in p.name[:4]]
        self.assertEqual(others, ["_SUCCESS"])

    def test_delta(self) -> None:
        table = "delta.`forebay://lake/delta`"
        self.query(
            "node-0", DELTA, f"CREATE TABLE {table} (node INT, writer INT, n INT) USING delta"
        )
        expected = self.append_on_two_nodes(DELTA, table)

        log = self.mount_bucket() / "delta/_delta_log"
        rows = self.query("bucket", DELTA, f"SELECT * FROM {table} ORDER BY ALL")
        self.assertEqual(rows, [expected])
        commits = [json.loads(p.read_text().splitlines()[0]) for p in sorted(log.glob("0*.json"))]
        self.assertEqual(len(commits), 1 + len(expected))
        read_versions = [commit["commitInfo"]["readVersion"] for commit in commits[1:]]
        self.assertLess(len(set(read_versions)), len(expected), "the writers never competed")

    def test_iceberg(self) -> None:
        table = "lake.db.events"
        create = (
            f"CREATE TABLE {table} (node INT, writer INT, n INT) USING iceberg TBLPROPERTIES"
            " ('commit.retry.num-retries' = '100', 'commit.retry.max-wait-ms' = '2000')"
        )
        self.query("node-0", ICEBERG, create)
        expected = self.append_on_two_nodes(ICEBERG, table)

        self.mount_bucket()
        queries = f"SELECT * FROM {table} ORDER BY ALL", f"SELECT count(*) FROM {table}.snapshots"
        self.assertEqual(self.query("bucket", ICEBERG, *queries), [expected, [[len(expected)]]])

    def test_hive_metastore(self) -> None:
        *_, rows = self.query(
            "node-0",
            HIVE,
            "CREATE DATABASE shop",
            "CREATE TABLE shop.draft (id BIGINT) PARTITIONED BY (day INT) STORED AS TEXTFILE",
            *(
                f"INSERT INTO shop.draft PARTITION (day = {day}) SELECT * FROM range({10 * day})"
                for day in (1, 2, 3)
            ),
            "INSERT OVERWRITE shop.draft PARTITION (day = 2) VALUES (7)",
            "ALTER TABLE shop.draft DROP PARTITION (day = 3)",
            "ALTER TABLE shop.draft RENAME TO shop.orders",
            "SELECT day, sum(id) FROM shop.orders GROUP BY day ORDER BY day",
        )
        self.assertEqual(rows, [[1, 45], [2, 7]])
        database = self.mount_bucket() / "warehouse/shop.db"
        partitions = sorted(str(path.relative_to(database)) for path in database.glob("*/*"))
        self.assertEqual(partitions, ["orders/day=1", "orders/day=2"])

    def test_shell(self) -> None:
        (self.bed.work / "core-site.xml").write_text(
            "<configuration><property><name>fs.forebay.root</name>"
            f"<value>{self.bed.claims}</value></property></configuration>"
        )

        def shell(locale: str, *arguments: str) -> subprocess.CompletedProcess[str]:
            # On the class path, the jar registers its scheme by itself.
            command = ["spark-submit", "--driver-class-path", f"{JAR}:{self.bed.work}"]
            command += ["--class", "org.apache.hadoop.fs.FsShell", JAR]
            return subprocess.run(
                [*command, *arguments],
                env=self.bed.environment | {"LC_ALL": locale, "SPARK_LOCAL_IP": "127.0.0.1"},
                input="text",
                capture_output=True,
                text=True,
                timeout=JOB_SECONDS,
            )

        put = shell("C.UTF-8", "-put", "-", "forebay://node-0/größe")
        self.assertEqual(put.returncode, 0, put.stderr)
        self.assertEqual(shell("C.UTF-8", "-cat", "forebay://node-1/gr*").stdout, "text")
        self.assertIn("start it with LC_ALL=C.UTF-8", shell("C", "-ls", "forebay://node-1/").stderr)


def kill_group(process: subprocess.Popen[bytes]) -> None:
    if process.poll() is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


if __name__ == "__main__":
    unittest.main()
