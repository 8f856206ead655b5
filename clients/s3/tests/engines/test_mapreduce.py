"""Hadoop's examples, unmodified, on the jar and with S3A (`make test-s3 ENGINE=mapreduce`).

The jobs run in Hadoop's local runner. What they write is read back directly from the store.
"""

import os
import random
import subprocess
import zlib
from collections import Counter

import pytest
from lake import client, recipes
from metastore import RECIPES
from spark import JOB_SECONDS, SHORT_JOB
from warehouse import Warehouse

RECORD_BYTES = 100
KEY_BYTES = 10


class Hadoop:
    """`forebay://events` is a mount of the bucket, and `s3a://events` its gateway or the store."""

    def __init__(self, warehouse: Warehouse, *, is_direct: bool = False) -> None:
        self._warehouse = warehouse
        self._store = client(warehouse.direct.service)
        bed = warehouse.bed
        route = warehouse.direct
        if not is_direct:
            route = warehouse.gateway("write=through", name="events")
        mount = warehouse.mount("write=through").root
        self._directory = bed.directory("hadoop")
        (core_site,) = recipes("xml", RECIPES)
        (self._directory / "core-site.xml").write_text(core_site)
        settings = {
            "fs.forebay.mount.events": mount,
            "hadoop.tmp.dir": self._directory,
            "mapreduce.jobtracker.staging.root.dir": self._directory,
            "mapreduce.client.completion.pollinterval": 100,
            # Several tasks for each file, so that they read from the middle of it.
            "mapreduce.input.fileinputformat.split.maxsize": 3_000_000,
        }
        properties = "".join(
            f"<property><name>{name}</name><value>{value}</value></property>"
            for name, value in settings.items()
        )
        (self._directory / "mapred-site.xml").write_text(
            f"<configuration>{properties}</configuration>"
        )
        jars = os.environ["EXAMPLES"]
        (examples,) = (name for name in os.listdir(jars) if "mapreduce-examples" in name)
        (self._directory / "hadoop-mapreduce-examples.jar").symlink_to(f"{jars}/{examples}")
        classes = f".:{os.environ['FOREBAY_JAR']}:{jars}/*"
        self._environment = bed.environment | route.service.variables | {"CLASSPATH": classes}

    def shell(self, script: str) -> None:
        """The command `hadoop` is not in Maven's jars. Its `jar` starts this class."""
        java = f"java -Xmx1g {SHORT_JOB} -Djava.io.tmpdir={self._directory}"
        hadoop = f'hadoop() {{ shift; {java} org.apache.hadoop.util.RunJar "$@"; }}'
        command = ["timeout", str(JOB_SECONDS), "sh", "-ec", f"{hadoop}\n{script}"]
        subprocess.run(command, env=self._environment, cwd=self._directory, check=True)

    def put_books(self) -> Counter[str]:
        """Returns how often each word occurs in them."""
        chance = random.Random(1)
        counts = Counter()
        for book in "ab":
            words = [f"wört{int(chance.paretovariate(0.5))}" for _ in range(500_000)]
            text = "".join(word + chance.choice("      \n") for word in words)
            self._warehouse.direct.put(f"books/{book}.txt", text.encode())
            counts.update(words)
        return counts

    def output(self, directory: str) -> list[bytes]:
        """Returns the parts of a job's output, after checking that its commit left nothing else."""
        found = self._store.list_objects_v2(Bucket=self._warehouse.bucket, Prefix=f"{directory}/")
        names = [one["Key"].removeprefix(f"{directory}/") for one in found["Contents"]]
        parts = [name for name in names if name.startswith("part-")]
        assert set(names) - set(parts) - {"", "_partition.lst"} == {"_SUCCESS"}
        return [self._warehouse.direct.get(f"{directory}/{part}") for part in parts]

    def counts(self, directory: str) -> dict[str, int]:
        lines = b"".join(self.output(directory)).decode().splitlines()
        return {word: int(count) for word, count in map(str.split, lines)}

    def records(self, directory: str) -> list[bytes]:
        content = b"".join(self.output(directory))
        return [content[at : at + RECORD_BYTES] for at in range(0, len(content), RECORD_BYTES)]


@pytest.mark.parametrize("way", ["jar", "gateway", "store"])
def test_wordcount_and_terasort(warehouse: Warehouse, way: str) -> None:
    """`store` is the control: S3A without Forebay."""
    hadoop = Hadoop(warehouse, is_direct=way == "store")
    expected = hadoop.put_books()
    data = {"gateway": "s3a://events", "store": f"s3a://{warehouse.bucket}"}
    (recipe,) = recipes("sh", RECIPES)
    hadoop.shell(recipe.replace("forebay://events", data[way]) if way in data else recipe)

    assert hadoop.counts("words") == expected
    unsorted = hadoop.records("unsorted")
    assert len(unsorted) == 200_000
    assert len(hadoop.output("sorted")) == 3
    is_sorted = hadoop.records("sorted") == sorted(unsorted, key=lambda record: record[:KEY_BYTES])
    assert is_sorted
    assert hadoop.output("report") == [b"checksum\t%x\n" % sum(map(zlib.crc32, unsorted))]


def test_a_job_reads_one_scheme_and_writes_the_other(warehouse: Warehouse) -> None:
    hadoop = Hadoop(warehouse)
    expected = hadoop.put_books()
    for source, target in ("s3a", "forebay"), ("forebay", "s3a"):
        places = f"{source}://events/books {target}://events/{target}"
        hadoop.shell(f"hadoop jar hadoop-mapreduce-examples.jar wordcount {places}")
        assert hadoop.counts(target) == expected
