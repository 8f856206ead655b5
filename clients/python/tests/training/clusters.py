"""A cluster whose volumes are mounted as on Kubernetes.

The test plays the operator and the CSI driver: it issues certificates, and attaches a volume on
each node.
"""

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

import daemons
import testbed

FILE_SIZE = 4096


def content_of(index: int) -> bytes:
    return index.to_bytes(4, "big") * (FILE_SIZE // 4)


def fill(store: Path, files: int) -> Path:
    for index in range(files):
        (store / str(index)).write_bytes(content_of(index))
    return store


def metric(http: str, name: str) -> float:
    return float(re.search(rf"^{name} (\S+)", daemons.get(http, "/metrics"), re.MULTILINE)[1])


@dataclass
class Worker:
    process: subprocess.Popen[str]
    http: str


class Cluster:
    """Nodes are numbers. Node N has the name `node-N`."""

    def __init__(self, bed: testbed.Testbed, store: Path, **options: str) -> None:
        self._bed = bed
        self._sockets = bed.directory("s")
        self._authority = bed.directory("ca")
        self._openssl(self._authority, "-subj", "/CN=Test", "-keyout", "ca.key", "-out", "ca.crt")
        self._is_writable = "write" in options
        self.workers: dict[int, Worker] = {}
        self.mounts: dict[int, Path] = {}
        self._operator = self._certificate("operator")
        master = self._start(
            "master",
            "test/master/1",
            mounts=[{"path": "/", "uri": f"file://{store}", "options": options}],
            data_dir=bed.directory("master"),
            listen=f"127.0.0.1:{bed.reserve_port()}",
        )
        self._master = master.found.split()[1]

    def start_worker(self, node: int) -> None:
        http = f"127.0.0.1:{self._bed.reserve_port()}"
        worker = self._start(
            "worker",
            f"test/worker/node-{node}",
            tiers=[{"medium": "SSD", "dir": self._bed.directory("cache"), "size": "1GiB"}],
            data_dir=self._bed.directory("worker"),
            master=self._master,
            listen="127.0.0.1:0",
            socket=self._sockets / f"worker-{node}",
            http=http,
        )
        self.workers[node] = Worker(worker.process, http)

    def kill_worker(self, node: int) -> None:
        process = self.workers.pop(node).process
        process.kill()
        process.wait()

    def mount(self, node: int, has_worker: bool = True) -> None:
        socket = self._sockets / f"host-{node}"
        point = self._bed.mount_point(f"node-{node}")
        self._start("node", f"node/node-{node}", socket=socket)
        worker = str(self._sockets / f"worker-{node}") if has_worker else ""
        volume = _field(1, f"volume-{node}") + _field(2, self._master) + _field(3, "/")
        volume += _field(4, worker) + _field(5, str(point)) + bytes([6 << 3, self._is_writable])
        url = "http://localhost/forebay.v1.FuseHost/Attach"
        self._call(url, _field(1, volume), "--http2-prior-knowledge", "--unix-socket", socket)
        self.mounts[node] = point

    def set_zones(self, zones: dict[int, str], are_separate: bool) -> None:
        """Tells the master the zone of each node, as the operator does."""
        entries = (_field(1, f"node-{node}") + _field(2, zone) for node, zone in zones.items())
        message = b"".join(_field(1, entry) for entry in entries) + bytes([2 << 3, are_separate])
        files = {"cacert": "ca.crt", "cert": "tls.crt", "key": "tls.key"}
        options = [
            word for key, name in files.items() for word in (f"--{key}", self._operator / name)
        ]
        self._call(f"https://{self._master}/forebay.v1.Admin/SetZones", message, *options)

    def forebay(self, *arguments: str) -> str:
        access = f"--master={self._master}", f"--certificates={self._operator}"
        return self._bed.forebay(*arguments, *access)

    def _start(self, role: str, identity: str, **settings: object) -> daemons.Server:
        config = self._bed.config(role, {**settings, "tls": {"dir": self._certificate(identity)}})
        return self._bed.start([os.environ["FOREBAY_BIN"], role, "--config", config], r"^ready\b.*")

    def _certificate(self, identity: str) -> Path:
        directory = self._bed.directory("tls")
        (directory / "ca.crt").write_bytes((self._authority / "ca.crt").read_bytes())
        self._openssl(
            directory,
            *("-subj", "/", "-CA", "ca.crt", "-CAkey", self._authority / "ca.key"),
            *("-addext", "basicConstraints=critical,CA:FALSE"),
            *("-addext", f"subjectAltName=critical,URI:spiffe://forebay/{identity},IP:127.0.0.1"),
            *("-keyout", "tls.key", "-out", "tls.crt"),
        )
        return directory

    def _openssl(self, directory: Path, *arguments: str | Path) -> None:
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1"
        self._run([*command.split(), *arguments], cwd=directory)

    def _call(self, url: str, message: bytes, *options: str | Path) -> None:
        """Makes a gRPC call, and checks its status."""
        command = ["curl", "-sSi", "-H", "content-type: application/grpc", "-H", "te: trailers"]
        frame = len(message).to_bytes(5, "big") + message
        response = self._run([*command, *options, "--data-binary", "@-", url], input=frame)
        assert b"grpc-status: 0" in response, response

    def _run(self, command: list[str | Path], **options: object) -> bytes:
        done = subprocess.run(command, env=self._bed.environment, capture_output=True, **options)
        assert done.returncode == 0, done.stderr.decode()
        return done.stdout


def _field(number: int, value: str | bytes) -> bytes:
    """Encodes a string or a message as a field of Protocol Buffers."""
    payload = value.encode() if isinstance(value, str) else value
    header, length = [number << 3 | 2], len(payload)
    while length >= 0x80:
        header.append(length & 0x7F | 0x80)
        length >>= 7
    return bytes([*header, length]) + payload
