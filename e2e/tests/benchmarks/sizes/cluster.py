"""Clusters on the store that computes its objects, with and without memory limits."""

import json
import os
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from cluster import Cluster, Host
from daemons import get, kill
from process import PATIENCE_SECONDS, Command, Process
from testbed import Testbed

from . import store
from .machine import MIB, Cgroup
from .store import Bucket, is_content
from .table import Table, progress

SAMPLE_SECONDS = 0.1
PROGRESS_SECONDS = 30
READER_THREADS = 4


def read(host: Host, bucket: Bucket, key: str) -> None:
    """Reads a small file, and verifies its bytes."""
    descriptor = os.open(f"{host.root}/{bucket.label}/{key}", os.O_RDONLY)
    try:
        data = os.read(descriptor, bucket.size)
    finally:
        os.close(descriptor)
    if len(data) != bucket.size or not is_content(data, bucket.seed(key)):
        raise RuntimeError(f"wrong bytes in {bucket.label}/{key}")


def read_all(host: Host, bucket: Bucket, keys: list[str]) -> None:
    def read_batch(start: int) -> None:
        for key in keys[start : start + 100]:
            read(host, bucket, key)

    with ThreadPoolExecutor(READER_THREADS) as pool:
        list(pool.map(read_batch, range(0, len(keys), 100)))


class ComputedStore:
    """The process that serves every `Bucket`."""

    def __init__(self, bed: Testbed) -> None:
        server = bed.start([sys.executable, store.__file__, "127.0.0.1", "0"], r"^\d+")
        self.address = f"127.0.0.1:{server.found}"

    def counts(self) -> Counter[str]:
        """Returns the totals of GET, HEAD, LIST and bytes."""
        return Counter(json.loads(get(self.address, "/_counts")))

    def delay(self, milliseconds: int) -> None:
        get(self.address, f"/_delay?{milliseconds}")


class ComputedCluster(Cluster):
    def __init__(
        self, bed: Testbed, masters: int = 1, disk: Path | None = None, tls: bool = False
    ) -> None:
        self.store = ComputedStore(bed)
        super().__init__(bed, masters, disk, tls)

    def mount(self, bucket: Bucket, *options: str, sync: str = "never") -> None:
        """Mounts a bucket under its label, or changes the options of its mount."""
        options += (f"endpoint=http://{self.store.address}",)
        self.mount_uri(bucket.label, f"s3://{bucket.name}", *options, sync=sync).check()

    def load(self, path: str, *flags: str) -> Command:
        """Runs `fs load` for as long as all processes live and the store gets requests."""
        progress(f"loading /{path}")
        before = last = self.store.counts()
        active = time.monotonic()
        command = self.spawn("fs", "load", f"/{path}", *flags)
        try:
            while not command.ends_within(PROGRESS_SECONDS):
                self.check()
                if (counts := self.store.counts()) != last:
                    last, active = counts, time.monotonic()
                elif time.monotonic() - active > PATIENCE_SECONDS:
                    raise RuntimeError(f"the load of /{path} stalled for {PATIENCE_SECONDS} s")
                progress(f"loading /{path}: {dict(counts - before)}")
        finally:
            kill(command.child)
        return command


class LimitedCluster(ComputedCluster):
    """Each process has a memory limit, and each row of the table reports their memory."""

    def __init__(
        self, bed: Testbed, table: Table, masters: int = 1, disk: Path | None = None
    ) -> None:
        # Of each process, in their order.
        self._cgroups: list[Cgroup] = []
        super().__init__(bed, masters, disk)
        self._table = table
        self._reported_kills: Counter[Process] = Counter()
        done = threading.Event()
        bed.cleanup.callback(done.set)
        threading.Thread(target=self._sample_memory, args=[done]).start()

    @contextmanager
    def row(self, test: str) -> Iterator[list[str]]:
        """Prints the figures that the block collects, and the memory since the previous row."""
        progress(test)
        with self._table.attempt() as figures:
            yield figures
            self.check()
        self._table.add(test, figures, self._take_memory())

    def _take_memory(self) -> str:
        peaks: Counter[str] = Counter()
        kills: Counter[str] = Counter()
        for process, cgroup in zip(self._processes, self._cgroups, strict=True):
            process.memory()
            peaks[process.role] = max(peaks[process.role], process.peak_memory)
            process.peak_memory = 0
            total = cgroup.oom_kills()
            kills[process.role] += total - self._reported_kills[process]
            self._reported_kills[process] = total
        sizes = ", ".join(f"{role} {size / MIB:,.0f} MiB" for role, size in (+peaks).items())
        killed = ", ".join(f"{role} {count}" for role, count in (+kills).items())
        return f"{sizes}; kills: {killed or 0}"

    def _sample_memory(self, done: threading.Event) -> None:
        while not done.wait(SAMPLE_SECONDS):
            for process in self._processes:
                process.memory()

    def _new_launcher(self) -> Sequence[str | Path]:
        self._cgroups.append(Cgroup(self._bed))
        return self._cgroups[-1].launcher()
