"""Measures how soon changes show in mounts, and what events cost (docs/reference/benchmark.md).

Each cluster is a `forebay local` of a directory, so the latency of a store is not included.
"""

import argparse
import json
import math
import os
import secrets
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from http.client import HTTPConnection
from pathlib import Path

from daemons import get, stop
from results import header, row
from testbed import Testbed, testbed

RATE = 1_000
EVENTS_PER_POST = 10
BUSY_DIRECTORIES = 10
IDLE_DIRECTORIES = 200
# Two sync intervals of a mount without events.
LISTING_SECONDS = 130
TIMEOUT_SECONDS = 45
TOKEN = secrets.token_hex(16)


@dataclass
class Cluster:
    store: Path
    mount: Path
    http: str
    webhook: str

    def listings(self) -> int:
        metrics = get(self.http, "/metrics")
        return int(metrics.split("\nforebay_master_listings_total ")[1].split()[0])

    def post(self, names: list[str]) -> None:
        body = json.dumps({"changes": [{"path": f"{self.store}/{name}"} for name in names]})
        with closing(HTTPConnection(self.webhook)) as connection:
            connection.request("POST", "/", body, {"Authorization": f"Bearer {TOKEN}"})
            response = connection.getresponse()
            if response.status != 200:
                raise SystemExit(f"the webhook refuses: {response.read().decode()}")

    def use_directories(self) -> None:
        for directory in self.mount.iterdir():
            os.listdir(directory)


@dataclass
class Stage:
    forebay: str
    bed: Testbed

    def store(self, directories: int) -> Path:
        store = self.bed.directory("store").resolve()
        for number in range(directories):
            (store / str(number)).mkdir()
        return store

    @contextmanager
    def cluster(self, store: Path, *options: str) -> Iterator[Cluster]:
        http, webhook = (f"127.0.0.1:{self.bed.reserve_port()}" for _ in range(2))
        cluster = Cluster(store, self.bed.mount_point(secrets.token_hex(8)), http, webhook)
        command = [self.forebay, "local", str(cluster.mount), str(store), "--memory=128MiB"]
        command += [f"--data-dir={cluster.mount}.data", f"--http={cluster.http}"]
        command += [f"--option={option}" for option in options]
        if "events=webhook" in options:
            command.append(f"--webhook-listen={cluster.webhook}")
        server = self.bed.start(command, r"^ready\b", FOREBAY_WEBHOOK_TOKEN=TOKEN)
        if "events=webhook" in options:
            cluster.post([])
        cluster.use_directories()
        yield cluster
        stop(server.process)


@dataclass
class Delays:
    """Times from changes until `stat` finds them."""

    waiting: dict[str, float] = field(default_factory=dict)
    seconds: list[float] = field(default_factory=list)

    def poll(self) -> None:
        for path, since in list(self.waiting.items()):
            if os.access(path, os.F_OK):
                self.seconds.append(time.monotonic() - self.waiting.pop(path))
            elif time.monotonic() - since > TIMEOUT_SECONDS:
                raise SystemExit(f"{path} did not appear in {TIMEOUT_SECONDS} s")

    def finish(self) -> str:
        while self.waiting:
            time.sleep(0.01)
            self.poll()
        ranked = sorted(self.seconds)
        p50, p99 = (ranked[math.ceil(share * len(ranked)) - 1] for share in (0.5, 0.99))
        return f"p50 {p50:.2f} s, p99 {p99:.2f} s of {len(ranked)}"


def ticks(interval: float, goes_on: Callable[[float], bool]) -> Iterator[int]:
    """Counts at a fixed rate while `goes_on` accepts the seconds that have passed."""
    start, count = time.monotonic(), 0
    while goes_on(time.monotonic() - start):
        yield count
        count += 1
        time.sleep(max(0, start + count * interval - time.monotonic()))


def create_files(store: Path) -> list[str]:
    names = [f"{n % BUSY_DIRECTORIES}/{secrets.token_hex(8)}" for n in range(EVENTS_PER_POST)]
    for name in names:
        os.mknod(f"{store}/{name}")
    return names


def measure_delay(stage: Stage, source: str, seconds: int = 10) -> None:
    with stage.cluster(stage.store(BUSY_DIRECTORIES), f"events={source}") as cluster:
        delays, events = Delays(), 0
        for tick in ticks(EVENTS_PER_POST / RATE, lambda passed: passed < seconds):
            names = create_files(cluster.store)
            events += len(names)
            delays.waiting[f"{cluster.mount}/{names[tick % len(names)]}"] = time.monotonic()
            if source == "webhook":
                cluster.post(names)
            delays.poll()
        row(f"event to visible, {source}", f"{delays.finish()}, at {events // seconds} files/s")


def look_up(stage: Stage, cluster: Cluster, has_events: bool) -> tuple[float, float]:
    """Lookups and new files per second. The sender shares the processors, so it always runs."""
    master = os.getxattr(cluster.mount, "user.forebay.master").decode()
    command = [stage.forebay, "bench", "meta", "--json", f"--master={master}", "--duration=2s"]
    command.append("--operations=create:1000,lookup:1000000000:1000")
    files, start = 0, time.monotonic()
    with subprocess.Popen(command, stdout=subprocess.PIPE) as bench:
        for _ in ticks(EVENTS_PER_POST / RATE, lambda _: bench.poll() is None):
            names = create_files(cluster.store)
            cluster.post(names if has_events else [])
            files += len(names)
        lookups = json.loads(bench.communicate()[0].splitlines()[-1])["per_second"]
    return lookups, files / (time.monotonic() - start)


def measure_lookups(stage: Stage, pairs: int = 7) -> None:
    with stage.cluster(stage.store(BUSY_DIRECTORIES), "events=webhook") as cluster:
        runs = [look_up(stage, cluster, run % 2 == 1) for run in range(2 * pairs)]
    quiet, _ = map(statistics.median, zip(*runs[::2], strict=True))
    busy, events = map(statistics.median, zip(*runs[1::2], strict=True))
    result = f"{quiet:.0f}, {busy:.0f} ({busy / quiet - 1:+.1%}), at {events:.0f} events/s"
    row(f"other lookups/s without and with events, median of {pairs}", result)


def measure_feed(stage: Stage, others: int, seconds: int = 20) -> None:
    store, delays = stage.store(0), Delays()
    with ExitStack() as stack:
        clusters = (stage.cluster(store, "events=feed", "write=through") for _ in range(others + 1))
        mounts = [stack.enter_context(cluster).mount for cluster in clusters]
        for tick in ticks(0.05, lambda passed: passed < seconds):
            if tick % 4 == 0:
                mounts.append(mounts.pop(0))
                (mounts[0] / str(tick)).write_text("x")
                delays.waiting |= {f"{mount}/{tick}": time.monotonic() for mount in mounts[1:]}
            delays.poll()
        row(f"close to visible in {others} other clusters, 5 writers/s", delays.finish())


def count_listings(clusters: list[Cluster]) -> list[int]:
    before = [cluster.listings() for cluster in clusters]
    for _ in ticks(4, lambda passed: passed < LISTING_SECONDS):
        for cluster in clusters:
            cluster.use_directories()
    return [cluster.listings() - first for cluster, first in zip(clusters, before, strict=True)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clusters", type=int, default=30, help="readers of the feed")
    arguments = parser.parse_args()
    header("Test", "Measured")
    with testbed() as bed:
        stage = Stage(os.environ["FOREBAY_BIN"], bed)
        store = stage.store(IDLE_DIRECTORIES)
        with (
            ThreadPoolExecutor() as pool,
            stage.cluster(store) as plain,
            stage.cluster(store, "events=webhook") as following,
        ):
            # It mostly waits, so it runs beside the others.
            listings = pool.submit(count_listings, [plain, following])
            measure_delay(stage, "webhook")
            measure_delay(stage, "inotify")
            measure_lookups(stage)
            measure_feed(stage, arguments.clusters)
            what = f"listings of {IDLE_DIRECTORIES} directories in {LISTING_SECONDS} s"
            row(f"{what} without and with events", ", ".join(map(str, listings.result())))


if __name__ == "__main__":
    main()
