"""Masters, and the workers and clients that a test adds, as processes on loopback.

For volumes and zones, it plays the operator and the CSI driver.
"""

import subprocess
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from certificates import Authority
from process import PATIENCE_SECONDS, Command, Process, until
from testbed import Proxy, Testbed


@dataclass
class Host:
    """A FUSE host."""

    process: Process
    root: Path


class Cluster:
    """Nodes are numbered in the order of their workers, and node N has the name `node-N`.

    Gateways are on the first. `settings` are those of the masters.
    """

    def __init__(
        self,
        bed: Testbed,
        masters: int = 1,
        disk: Path | None = None,
        tls: bool = False,
        **settings: object,
    ) -> None:
        self.authority = Authority(bed) if tls else None
        self.links: list[Proxy] = []
        self.workers: list[Process] = []
        self.volumes: dict[int, Path] = {}
        self._bed = bed
        self._processes: list[Process] = []
        self._sockets = bed.directory("s")
        self.addresses = [self._new_address() for _ in range(masters)]
        peers = [{"id": n, "address": address} for n, address in enumerate(self.addresses, 1)]
        disk = disk or bed.directory("masters")
        for n, address in enumerate(self.addresses, 1):
            own = {"id": n, "listen": address, "peers": peers, "data_dir": disk / str(n)}
            self._start("master", f"test/master/{n}", **own, **settings)
        for master in self.running("master"):
            master.await_ready()

    def add_worker(
        self,
        tier: Path | None = None,
        size: int = 2 << 30,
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
        node, disk = len(self.workers), self._bed.directory("node")
        worker = self._start(
            "worker",
            f"test/worker/node-{node}",
            master=self.addresses,
            listen=listen,
            advertise=advertise,
            socket=self._worker_socket(node),
            data_dir=disk / "index",
            tiers=[{"medium": "SSD", "dir": tier or disk / "tier", "size": size}],
        )
        self.workers.append(worker)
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
        settings = {"master": self.addresses, "mount_point": root, "writable": writable}
        if node is not None:
            settings["worker_socket"] = self._worker_socket(node)
        process = self._start("fuse", f"node/node-{node}", **settings)
        process.await_ready()
        return Host(process, root)

    def add_volume(self, node: int, has_worker: bool = True, writable: bool = False) -> None:
        """Mounts the whole tree as on Kubernetes. The worker may start later."""
        socket, point = self._sockets / f"host-{node}", self._bed.mount_point(f"node-{node}")
        self._start("node", f"node/node-{node}", socket=socket).await_ready()
        worker = str(self._worker_socket(node)) if has_worker else ""
        volume = _field(1, f"volume-{node}") + _field(2, ",".join(self.addresses)) + _field(3, "/")
        volume += _field(4, worker) + _field(5, str(point)) + bytes([6 << 3, writable])
        url = "http://localhost/forebay.v1.FuseHost/Attach"
        self._call(url, _field(1, volume), "--http2-prior-knowledge", "--unix-socket", socket)
        self.volumes[node] = point

    def add_gateway(self, **settings: object) -> int:
        """Returns the port. Without a `key_file`, the masters must have the keys already."""
        port = self._bed.reserve_port()
        settings |= {"master": self.addresses, "worker_socket": self._worker_socket(0)}
        gateway = self._start(
            "gateway", "test/gateway/node-0", listen=f"127.0.0.1:{port}", **settings
        )
        gateway.await_ready()
        return port

    def set_zones(self, zones: dict[int, str], are_separate: bool) -> None:
        """Tells the first master the zone of each node. Needs TLS."""
        entries = (_field(1, f"node-{node}") + _field(2, zone) for node, zone in zones.items())
        message = b"".join(_field(1, entry) for entry in entries) + bytes([2 << 3, are_separate])
        operator = self.authority.issue("operator")
        files = {"cacert": "ca.crt", "cert": "tls.crt", "key": "tls.key"}
        options = [word for key, name in files.items() for word in (f"--{key}", operator / name)]
        self._call(f"https://{self.addresses[0]}/forebay.v1.Admin/SetZones", message, *options)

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
            arguments += (f"--certificates={self.authority.issue('test/master/1')}",)
        return Command(self._bed, *arguments, f"--master={','.join(self.addresses)}")

    def run(self, *arguments: str) -> Command:
        command = self.spawn(*arguments)
        command.child.wait(PATIENCE_SECONDS)
        return command

    def mount_uri(self, name: str, uri: str, *options: str, sync: str = "never") -> Command:
        flags = [f"--option={option}" for option in (*options, "region=us-east-1", f"sync={sync}")]
        return self.run("fs", "mount", f"/{name}", uri, *flags)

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

    def _worker_socket(self, node: int) -> Path:
        return self._sockets / f"worker-{node}"

    def _start(self, role: str, identity: str, **settings: object) -> Process:
        if self.authority:
            settings["tls"] = {"dir": self.authority.issue(identity)}
        self._processes.append(Process(self._bed, role, settings, self._new_launcher()))
        return self._processes[-1]

    def _new_launcher(self) -> Sequence[str | Path]:
        return []

    def _call(self, url: str, message: bytes, *options: str | Path) -> None:
        """Makes a gRPC call, and checks its status."""
        command = ["curl", "-sSi", "-H", "content-type: application/grpc", "-H", "te: trailers"]
        command += [*options, "--data-binary", "@-", url]
        frame = len(message).to_bytes(5, "big") + message
        done = subprocess.run(command, input=frame, env=self._bed.environment, capture_output=True)
        assert b"grpc-status: 0" in done.stdout, done


def _field(number: int, value: str | bytes) -> bytes:
    """Encodes a string or a message as a field of Protocol Buffers."""
    payload = value.encode() if isinstance(value, str) else value
    header, length = [number << 3 | 2], len(payload)
    while length >= 0x80:
        header.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*header, length]) + payload
