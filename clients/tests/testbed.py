"""Starts stores, mounts and gateways on loopback, and stops them in reverse order.

The tests of all clients share it. FOREBAY_BIN names the program, and FOREBAY_S3_SERVER the S3
server if that is not in the same directory.
"""

import base64
import json
import os
import re
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import daemons
from daemons import Server, StartError

REPOSITORY = Path(__file__).resolve().parents[2]
KEY, SECRET = "test-key", "test-secret"
KMS_KEY = "test-kms-key"


@dataclass
class Service:
    """An S3 endpoint, and a key for it."""

    endpoint: str
    key: str = KEY
    secret: str = SECRET

    @property
    def variables(self) -> dict[str, str]:
        return {
            "AWS_ENDPOINT_URL_S3": self.endpoint,
            "AWS_ACCESS_KEY_ID": self.key,
            "AWS_SECRET_ACCESS_KEY": self.secret,
            "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
        }


@dataclass(kw_only=True)
class Gateway(Service):
    process: subprocess.Popen[str]


@dataclass(kw_only=True)
class Proxy(Service):
    """A store whose requests are recorded."""

    log: Path
    sizes: Path

    def traffic(self) -> int:
        """Returns the number of bytes so far, in both directions and with headers."""
        return sum(map(int, self.sizes.read_text().split()))

    def requests(self, start: float = 0, end: float = float("inf")) -> list[str]:
        """Returns the method and target of each request between two values of `time.time()`."""
        lines = (line.split(" ", 1) for line in self.log.read_text().splitlines())
        return [request for at, request in lines if start <= float(at) <= end]


class Testbed:
    """The processes of one run. The claim NAME is mounted at `claims / NAME`."""

    def __init__(self, work: Path, claims: Path, cleanup: ExitStack, program: str = "") -> None:
        self.work = work
        self.claims = claims
        # Nothing is inherited, so no proxy, profile or key of the user can lead to another host.
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(work),
            "LC_ALL": "C.UTF-8",
            "AWS_ACCESS_KEY_ID": KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        self._forebay = program or os.environ["FOREBAY_BIN"]
        self.cleanup = cleanup

    def memory_s3(self) -> str:
        """Starts the S3 server of e2e/testkit, with the bucket `lake`. Returns its endpoint."""
        beside = Path(self._forebay).with_name("forebay-s3-server")
        server = self.start([os.environ.get("FOREBAY_S3_SERVER", beside)], r"^\d+")
        return f"http://127.0.0.1:{server.found}"

    def minio(self, *, kms: bool = False) -> str:
        """Starts MinIO with the bucket `lake`, and with KMS_KEY if asked. Returns its endpoint."""
        key = f"{KMS_KEY}:{base64.b64encode(bytes(32)).decode()}"
        directory = self.directory("minio")
        (directory / "lake").mkdir()
        return self.start(
            ["minio", "server", "--address=127.0.0.1:0", directory],
            r"(?<=API: )http://127\.0\.0\.1:\d+",
            MINIO_ROOT_USER=KEY,
            MINIO_ROOT_PASSWORD=SECRET,
            MINIO_BROWSER="off",
            MINIO_UPDATE="off",
            **({"MINIO_KMS_SECRET_KEY": key} if kms else {}),
        ).found

    def proxy(self, endpoint: str, delay_ms: int = 0, rate: int = 0) -> Proxy:
        """Starts another endpoint of a store, which records and delays its requests.

        `rate` limits each connection, in bytes per second.
        """
        log = self.directory("proxy") / "requests"
        sizes = log.with_name("sizes")
        log.touch()
        sizes.touch()
        command = [sys.executable, Path(__file__).with_name("store_proxy.py")]
        command += [endpoint.rpartition(":")[2], str(delay_ms), log, sizes, str(rate)]
        server = self.start(command, r"^\d+")
        return Proxy(f"http://127.0.0.1:{server.found}", log=log, sizes=sizes)

    def local(self, claim: str, store: str | Path, *options: str, cache: str = "1GiB") -> None:
        """Mounts a store with `forebay local`."""
        self._local([self.mount_point(claim), store], options, cache)

    def gateway(
        self,
        buckets: dict[str, str | Path],
        *options: str,
        cache: str = "1GiB",
        claim: str = "",
        http: str = "",
    ) -> Gateway:
        """Serves stores as buckets with `forebay local`. With a claim, also mounts them there.

        `http` is an address for its metrics.
        """
        point = [self.mount_point(claim)] if claim else []
        stores = [f"{bucket}={store}" for bucket, store in buckets.items()]
        metrics = [f"--http={http}"] if http else []
        server = self._local([*point, *stores, "--s3=127.0.0.1:0", *metrics], options, cache)
        endpoint = re.search(r"^AWS_ENDPOINT_URL_S3=(.*)", server.output, re.MULTILINE)[1]
        return Gateway(endpoint, *key_in(server.output), process=server.process)

    def two_nodes(self, store: str, *options: str) -> str:
        """Mounts a store as node-0 and node-1 of one cluster. Returns the master's metrics URL."""
        master, nodes = self._cluster(store, options)
        for n, node in enumerate(nodes):
            point = self.mount_point(f"node-{n}")
            self._role("fuse", **node, mount_point=str(point), writable=True)
        return f"http://{master['http']}/metrics"

    def two_gateways(
        self, bucket: str, store: str, *options: str, **settings: str
    ) -> list[Gateway]:
        """Serves a store as a bucket on two nodes of one cluster, with one key."""
        key_file, gateways = self.directory("key") / "key", []
        scheme = "https" if "https" in settings else "http"
        settings |= {"listen": "127.0.0.1:0", "key_file": str(key_file)}
        for node in self._cluster(f"{bucket}={store}", options)[1]:
            server = self._role("gateway", **node, **settings)
            address = re.search(r"127\.0\.0\.1:\d+", server.found)[0]
            key = key_in(key_file.read_text())
            gateways.append(Gateway(f"{scheme}://{address}", *key, process=server.process))
        return gateways

    def playground(self, *arguments: str) -> list[dict[str, str]]:
        """Starts `forebay playground`. Returns its processes, the masters first."""
        command = [self._forebay, "playground", self.directory("cluster"), *arguments]
        return json.loads(self.start(command, r'^\{"processes".*').found)["processes"]

    def ui(self, master: str, path: str = "/") -> str:
        """Starts `forebay ui`. Returns its URL."""
        return self.start([self._forebay, "ui", f"--master={master}", path], r"^http://\S+").found

    def forebay(self, *arguments: str | Path) -> str:
        """Runs a command. Returns its output."""
        return subprocess.check_output([self._forebay, *arguments], env=self.environment, text=True)

    def directory(self, name: str) -> Path:
        """Returns a new directory."""
        return Path(tempfile.mkdtemp(prefix=f"{name}.", dir=self.work))

    def mount_point(self, claim: str) -> Path:
        point = self.claims / claim
        point.mkdir(parents=True, exist_ok=True)
        # Only a process that was killed leaves its mount behind.
        self.cleanup.callback(subprocess.run, ["fusermount3", "-uzq", point])
        return point

    def reserve_port(self) -> int:
        return daemons.reserve_port(self.cleanup)

    def config(self, role: str, settings: dict[str, object]) -> Path:
        """Writes a configuration file into a new directory."""
        config = self.directory(role) / "config.toml"
        config.write_text("".join(f"{key} = {toml(value)}\n" for key, value in settings.items()))
        return config

    def _local(self, arguments: list[str | Path], options: tuple[str, ...], cache: str) -> Server:
        state = self.directory("state")
        command = [self._forebay, "local", *arguments]
        command += [f"--data-dir={state}", f"--tier=SSD={state}/cache:{cache}"]
        return self.start(command + [f"--option={option}" for option in options], r"^ready\b")

    def _cluster(
        self, store: str, options: tuple[str, ...]
    ) -> tuple[dict[str, str], list[dict[str, str]]]:
        """Starts a master and two workers. Returns the master, and the settings of each node."""
        flags = [f"--option={option}" for option in options]
        master = self.playground(store, "--workers=2", "--mounts=0", "--tier-size=1GiB", *flags)[0]
        directory = Path(master["config"]).parent
        sockets = [f"{directory}/w{n}.sock" for n in range(2)]
        return master, [{"master": master["address"], "worker_socket": path} for path in sockets]

    def _role(self, role: str, **settings: object) -> Server:
        config = self.config(role, settings)
        return self.start([self._forebay, role, "--config", config], r"^ready\b.*")

    def start(self, command: list[str | Path], ready: str, **variables: str) -> Server:
        """Starts a server, and waits for a line of its output that matches `ready`."""
        try:
            server = daemons.start(self.cleanup, command, ready, self.environment | variables)
        except StartError as error:
            show(command, error.lines)
            raise
        self.cleanup.push(lambda failure, *_: failure and show(command, server.lines))
        return server


def toml(value: object) -> str:
    match value:
        case dict():
            return "{" + ",".join(f"{key}={toml(value[key])}" for key in value) + "}"
        case list():
            return "[" + ",".join(map(toml, value)) + "]"
        case _:
            return json.dumps(value, default=str)


def key_in(text: str) -> tuple[str, str]:
    variables = dict(re.findall(r"^(AWS_\w+)=(.*)", text, re.MULTILINE))
    return variables["AWS_ACCESS_KEY_ID"], variables["AWS_SECRET_ACCESS_KEY"]


def show(command: list[str | Path], output: list[str]) -> None:
    print("== last output of", *command, file=sys.stderr)
    sys.stderr.writelines(output[-20:])


@contextmanager
def testbed(claims: Path | None = None, program: str = "") -> Iterator[Testbed]:
    """`program` is another `forebay` than that of FOREBAY_BIN."""
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="forebay.") as work, ExitStack() as cleanup:
        yield Testbed(Path(work), claims or Path(work, "claims"), cleanup, program)
