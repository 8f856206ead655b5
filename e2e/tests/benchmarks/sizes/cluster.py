"""A store, masters, and the workers and clients that a group adds, all on loopback."""

import json
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from daemons import get, kill, spawn
from testbed import Proxy, Testbed

from . import store
from .certificates import Authority
from .machine import GIB, MIB, Cgroup
from .process import PATIENCE_SECONDS, Process, until
from .store import Bucket, is_content
from .table import Table, progress

SAMPLE_SECONDS = 0.1
PROGRESS_SECONDS = 30
READER_THREADS = 4


class Command:
    """A command of `forebay` that runs in the background."""

    def __init__(self, bed: Testbed, *arguments: str) -> None:
        self._log = bed.directory("command") / "output"
        self.child = spawn([os.environ["FOREBAY_BIN"], *arguments], bed.environment, self._log)
        bed.cleanup.callback(kill, self.child)

    def ends_within(self, seconds: float) -> bool:
        with suppress(subprocess.TimeoutExpired):
            self.child.wait(seconds)
        return self.child.returncode is not None

    def output(self) -> str:
        return self._log.read_text(errors="replace").strip()

    def outcome(self) -> str:
        if self.child.returncode == 0:
            return "succeeded"
        text = self.output()
        text = text if len(text) < 600 else f"{text[:200]} … {text[-150:]}"
        return f'ended with status {self.child.returncode}: "{text}"'

    def check(self) -> str:
        """Returns the output if the command has succeeded."""
        if self.child.returncode != 0:
            raise RuntimeError(f"a command {self.outcome()}")
        return self.output()


@dataclass
class Host:
    """A FUSE host."""

    process: Process
    root: Path

    def read(self, bucket: Bucket, key: str) -> None:
        """Reads a small file, and verifies its bytes."""
        descriptor = os.open(f"{self.root}/{bucket.label}/{key}", os.O_RDONLY)
        try:
            data = os.read(descriptor, bucket.size)
        finally:
            os.close(descriptor)
        if len(data) != bucket.size or not is_content(data, bucket.seed(key)):
            raise RuntimeError(f"wrong bytes in {bucket.label}/{key}")

    def read_all(self, bucket: Bucket, keys: list[str]) -> None:
        def read_batch(start: int) -> None:
            for key in keys[start : start + 100]:
                self.read(bucket, key)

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


class Cluster:
    """Nodes are numbered in the order of their workers. Gateways are on the first."""

    def __init__(
        self, bed: Testbed, masters: int = 1, disk: Path | None = None, tls: bool = False
    ) -> None:
        self.store = ComputedStore(bed)
        self.authority = Authority(bed) if tls else None
        self.links: list[Proxy] = []
        self._bed = bed
        self._processes: list[Process] = []
        self._sockets: list[Path] = []
        self.addresses = [self._new_address() for _ in range(masters)]
        peers = [{"id": n, "address": address} for n, address in enumerate(self.addresses, 1)]
        disk = disk or bed.directory("masters")
        for n, address in enumerate(self.addresses, 1):
            self._start("master", id=n, listen=address, peers=peers, data_dir=disk / str(n))
        for master in self.running("master"):
            master.await_ready()

    def add_worker(
        self,
        tier: Path | None = None,
        size: int = 2 * GIB,
        link: int | None = None,
        delay_ms: int | None = None,
    ) -> Process:
        """With `link`, others reach the worker through a proxy with that rate; 0 only counts.

        With `delay_ms`, they reach it through one that adds so much to each round trip.
        """
        listen = advertise = self._new_address()
        if link is not None:
            self.links.append(self._bed.proxy(listen, rate=link))
            advertise = self.links[-1].endpoint.removeprefix("http://")
        if delay_ms is not None:
            advertise = self._bed.proxy(advertise, delay_ms).endpoint.removeprefix("http://")
        node = self._bed.directory("node")
        self._sockets.append(node / "socket")
        worker = self._start(
            "worker",
            master=self.addresses,
            listen=listen,
            advertise=advertise,
            socket=self._sockets[-1],
            data_dir=node / "index",
            tiers=[{"medium": "SSD", "dir": tier or node / "tier", "size": size}],
        )
        worker.await_ready()
        workers = self.running("worker")
        until(
            "the workers know each other",
            lambda: all(each.metric("cluster_workers") >= len(workers) for each in workers),
        )
        return worker

    def add_host(self, writable: bool = False, node: int | None = 0) -> Host:
        """Without `node`, the host has no worker of its own."""
        root = self._bed.directory("mount")
        # Only a host that was killed leaves its mount behind.
        unmount = ["umount", "--no-canonicalize", "--lazy", str(root)]
        self._bed.cleanup.callback(subprocess.call, unmount, stderr=subprocess.DEVNULL)
        process = self._start_client("fuse", node, mount_point=root, writable=writable)
        process.await_ready()
        return Host(process, root)

    def add_gateway(self, **settings: object) -> int:
        """Returns the port. Without a `key_file`, the masters must have the keys already."""
        port = self._bed.reserve_port()
        self._start_client("gateway", 0, listen=f"127.0.0.1:{port}", **settings).await_ready()
        return port

    def running(self, role: str | None = None) -> list[Process]:
        return [each for each in self._processes if role in (None, each.role) and each.is_running()]

    def cpu_seconds(self) -> float:
        self.check()
        return sum(process.cpu_seconds() for process in self.running())

    def leader(self) -> Process:
        def leaders() -> list[Process]:
            return [master for master in self.running("master") if master.metric("raft_is_leader")]

        self.check()
        until("a leader is elected", leaders)
        return leaders()[0]

    def await_feature_level(self) -> None:
        """Waits until a new cluster has left level 0."""
        leader = self.leader()
        until("the feature level rises", lambda: all(leader.series("feature_level").values()))

    def check(self) -> None:
        for process in self._processes:
            process.check()

    def spawn(self, *arguments: str) -> Command:
        if self.authority:
            arguments += (f"--certificates={self.authority.issue('master', 1)}",)
        return Command(self._bed, *arguments, f"--master={','.join(self.addresses)}")

    def run(self, *arguments: str) -> Command:
        command = self.spawn(*arguments)
        command.child.wait(PATIENCE_SECONDS)
        return command

    def mount(self, bucket: Bucket, *options: str, sync: str = "never") -> None:
        """Mounts a bucket under its label, or changes the options of its mount."""
        options += (f"endpoint=http://{self.store.address}",)
        self.mount_uri(bucket.label, f"s3://{bucket.name}", *options, sync=sync).check()

    def mount_uri(self, name: str, uri: str, *options: str, sync: str = "never") -> Command:
        flags = [f"--option={option}" for option in (*options, "region=us-east-1", f"sync={sync}")]
        return self.run("fs", "mount", f"/{name}", uri, *flags)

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

    def master_calls(self) -> Counter[str]:
        """Returns the calls to all running masters by method, without heartbeats."""
        calls: Counter[str] = Counter()
        for master in self.running("master"):
            for labels, count in master.series("calls_total").items():
                calls[labels.split('"')[1]] += round(count)
        del calls["Heartbeat"]
        return calls

    def _new_address(self) -> str:
        return f"127.0.0.1:{self._bed.reserve_port()}"

    def _start_client(self, role: str, node: int | None, **settings: object) -> Process:
        if node is not None:
            settings["worker_socket"] = self._sockets[node]
        return self._start(role, master=self.addresses, **settings)

    def _start(self, role: str, **settings: object) -> Process:
        if self.authority:
            number = 1 + sum(each.role == role for each in self._processes)
            settings["tls"] = {"dir": self.authority.issue(role, number)}
        self._processes.append(Process(self._bed, role, settings, self._new_cgroup()))
        return self._processes[-1]

    def _new_cgroup(self) -> Cgroup | None:
        return None


class LimitedCluster(Cluster):
    """Each process has a memory limit, and each row of the table reports their memory."""

    def __init__(
        self, bed: Testbed, table: Table, masters: int = 1, disk: Path | None = None
    ) -> None:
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
        for process in self._processes:
            process.memory()
            peaks[process.role] = max(peaks[process.role], process.peak_memory)
            process.peak_memory = 0
            total = process.cgroup.oom_kills()
            kills[process.role] += total - self._reported_kills[process]
            self._reported_kills[process] = total
        sizes = ", ".join(f"{role} {size / MIB:,.0f} MiB" for role, size in (+peaks).items())
        killed = ", ".join(f"{role} {count}" for role, count in (+kills).items())
        return f"{sizes}; kills: {killed or 0}"

    def _sample_memory(self, done: threading.Event) -> None:
        while not done.wait(SAMPLE_SECONDS):
            for process in self._processes:
                process.memory()

    def _new_cgroup(self) -> Cgroup:
        return Cgroup(self._bed)
