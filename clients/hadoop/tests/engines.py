"""Unmodified engines on forebay://, with MinIO as the under store (`make hadoop-engines`)."""

import itertools
import json
import os
import subprocess
import unittest
from pathlib import Path

import spark
from spark import DELTA, JOB_SECONDS, Job, Rows, Settings
from testbed import testbed

JAR = os.environ["FOREBAY_JAR"]
WRITERS_PER_NODE, COMMITS = 4, 4

ICEBERG = spark.iceberg("forebay://lake/iceberg")
HIVE = {
    "spark.sql.catalogImplementation": "hive",
    "spark.sql.warehouse.dir": "forebay://lake/warehouse",
}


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

    def on(self, mount: str) -> Settings:
        return spark.FOREBAY | {
            "spark.jars": f"{JAR},{spark.jars('TABLE_FORMATS')}",
            "spark.hadoop.fs.forebay.mount.lake": str(self.bed.claims / mount),
        }

    def submit(self, mount: str, settings: Settings, job: str, *arguments: object) -> Job:
        return Job(self.bed, self.on(mount) | settings, job, *arguments)

    def query(self, mount: str, settings: Settings, *queries: str) -> list[Rows]:
        return spark.query(self.bed, self.on(mount) | settings, *queries)

    def append_on_two_nodes(self, settings: Settings, table: str) -> Rows:
        """Returns the rows that the table must have afterwards."""
        fifo = self.bed.work / "start"
        os.mkfifo(fifo)
        sizes = WRITERS_PER_NODE, COMMITS
        jobs = [
            self.submit(f"node-{n}", settings, "append.py", table, n, fifo, *sizes) for n in "01"
        ]
        for job in jobs:
            job.finish()
        return [list(row) for row in itertools.product(range(2), *map(range, sizes))]

    def test_parquet(self) -> None:
        self.submit("node-0", {}, "parquet.py", "forebay://lake/table").finish()
        query, expected = spark.parquet_summary("forebay://lake/table")
        bucket = self.mount_bucket()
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

    def test_s3a_locations(self) -> None:
        view = {
            "spark.hadoop.fs.s3a.impl": "org.apache.hadoop.fs.viewfs.ViewFileSystemOverloadScheme",
            "spark.hadoop.fs.viewfs.mounttable.old.linkFallback": "forebay://lake/",
        }
        settings = view | spark.iceberg("s3a://old/iceberg") | DELTA
        rows = "AS SELECT * FROM range(10)"
        self.query(
            "node-0",
            settings,
            f"CREATE TABLE plain USING parquet LOCATION 'forebay://lake/plain' {rows}",
            f"CREATE TABLE delta.`forebay://lake/delta` USING delta {rows}",
            # Through the view, so that its metadata has s3a:// locations.
            f"CREATE TABLE lake.db.events USING iceberg {rows}",
        )
        self.mount_bucket()
        tables = "parquet.`s3a://old/plain`", "delta.`s3a://old/delta`", "lake.db.events"
        sums = self.query("bucket", settings, *(f"SELECT sum(id) FROM {one}" for one in tables))
        self.assertEqual(sums, [[[45]]] * 3)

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


if __name__ == "__main__":
    unittest.main()
