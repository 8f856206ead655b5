"""Programs that list much, on a warm cache, beside a mount whose listings are cached."""

import argparse
import importlib.util
import json
import random
import shutil
import statistics
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from results import header, row
from sizes import store as computed
from testbed import Testbed, testbed

DELAY_MS = 20
MOUNTS = {"default": (), "strict=off": ("strict=off",)}
PANDAS = "pandas", "numpy", "numpy.libs", "dateutil", "pytz", "six.py"


@dataclass
class Store:
    uri: str
    endpoint: str
    count_requests: Callable[[], int]


def computed_store(bed: Testbed, directories: int, files: int) -> Store:
    port = bed.start([sys.executable, computed.__file__, "127.0.0.1", "0"], r"^\d+").found
    endpoint = f"http://127.0.0.1:{port}"

    def control(what: str) -> dict[str, int]:
        with urllib.request.urlopen(f"{endpoint}/{what}") as response:
            counts: dict[str, int] = json.load(response)
            return counts

    def count_requests() -> int:
        counts = control("_counts")
        return sum(counts.get(kind, 0) for kind in ("LIST", "HEAD", "GET"))

    control(f"_delay?{DELAY_MS}")
    bucket = computed.Bucket("listed", directories, files)
    return Store(f"s3://{bucket.name}", endpoint, count_requests)


def copied_store(bed: Testbed, directory: Path) -> Store:
    minio = bed.minio()
    bed.local("upload", "s3://lake", f"endpoint={minio}", "write=back")
    shutil.copytree(directory, bed.claims / "upload", dirs_exist_ok=True, copy_function=shutil.copy)
    bed.forebay("umount", bed.claims / "upload")
    proxy = bed.proxy(minio, DELAY_MS)
    return Store("s3://lake", proxy.endpoint, lambda: len(proxy.requests()))


def repository(bed: Testbed) -> Store:
    """1,500 files in 150 directories of random depth."""
    top = bed.directory("repository")
    chance = random.Random(0)
    directories = [top]
    for number in range(150):
        directories.append(chance.choice(directories) / f"d{number}")
        directories[-1].mkdir()
        for file in range(10):
            (directories[-1] / f"f{file}").write_text(f"{number} {file}")
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@example.com"]
    for step in ["init"], ["add", "."], ["commit", "-m", "all"], ["gc"]:
        subprocess.run(git + step, cwd=top, check=True, capture_output=True)
    return copied_store(bed, top)


def packages(bed: Testbed) -> Store:
    spec = importlib.util.find_spec("pandas")
    assert spec and spec.origin, "pandas is not installed"
    site = Path(spec.origin).parents[1]
    top = bed.directory("packages")
    present = [site / name for name in PANDAS if (site / name).exists()]
    subprocess.run(["cp", "-r", *present, top], check=True)
    return copied_store(bed, top)


def run(command: Sequence[str], directory: Path, processes: int) -> float:
    start = time.monotonic()
    running = [
        subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL)
        for _ in range(processes)
    ]
    statuses = [process.wait() for process in running]
    assert not any(statuses), f"{command} has failed"
    return time.monotonic() - start


FIND = "find", "."
GIT_STATUS = "git", "-c", "safe.directory=*", "--no-optional-locks", "status"
IMPORT = sys.executable, "-BS", "-c", "import pandas"
# The name of each row, its store, its command, and the processes that run it at once.
JOBS: list[tuple[str, Callable[[Testbed], Store], Sequence[str], int]] = [
    ("find, 1,000 directories of 10 files", lambda bed: computed_store(bed, 1_000, 10), FIND, 1),
    ("git status, 150 directories", repository, GIT_STATUS, 1),
    ("import pandas", packages, IMPORT, 1),
    ("scan of ImageNet", lambda bed: computed_store(bed, 1_000, 1_281), FIND, 1),
    ("64 scans of ImageNet at once", lambda bed: computed_store(bed, 1_000, 1_281), FIND, 64),
    ("a directory of a million names", lambda bed: computed_store(bed, 1, 10**6), FIND, 1),
]


def measure(
    bed: Testbed, store: Store, command: Sequence[str], processes: int, rounds: int
) -> list[str]:
    """The mounts take turns. Returns the median seconds and requests of each."""
    for mount, options in MOUNTS.items():
        bed.local(mount, store.uri, f"endpoint={store.endpoint}", "file_mode=0755", *options)
        run(command, bed.claims / mount, 1)
    runs: dict[str, list[tuple[float, int]]] = {mount: [] for mount in MOUNTS}
    for _ in range(rounds):
        for mount, found in runs.items():
            before = store.count_requests()
            seconds = run(command, bed.claims / mount, processes)
            found.append((seconds, store.count_requests() - before))
    cells = []
    for found in runs.values():
        seconds, requests = map(statistics.median, zip(*found, strict=True))
        cells += [f"{seconds:.2f}", f"{requests:,.0f}"]
    return cells


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", default="", help="a part of the names of the rows to measure")
    parser.add_argument("--rounds", type=int, default=5)
    arguments = parser.parse_args()
    header("Program", *(f"{mount}: {what}" for mount in MOUNTS for what in ("seconds", "requests")))
    for name, start_store, command, processes in JOBS:
        if arguments.only in name:
            with testbed() as bed:
                row(name, *measure(bed, start_store(bed), command, processes, arguments.rounds))


if __name__ == "__main__":
    main()
