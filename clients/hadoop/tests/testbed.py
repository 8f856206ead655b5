"""Starts stores and mounts on loopback, and stops them in reverse order."""

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import tomllib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]
KEY, SECRET = "test-key", "test-secret"
TIMEOUT_SECONDS = 120


class Testbed:
    """The processes of one run. The claim NAME is mounted at `claims / NAME`."""

    def __init__(self, work: Path, cleanup: ExitStack) -> None:
        self.work = work
        self.claims = work / "claims"
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(work),
            "LC_ALL": "C.UTF-8",
            "AWS_ACCESS_KEY_ID": KEY,
            "AWS_SECRET_ACCESS_KEY": SECRET,
            "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        self._forebay = os.environ["FOREBAY_BIN"]
        self.cleanup = cleanup

    def memory_s3(self) -> str:
        """Starts the S3 server of the field trials, with the bucket `b`. Returns its endpoint."""
        port = self._start([sys.executable, REPOSITORY / "e2e/field/s3server.py"], r"^\d+")
        return f"http://127.0.0.1:{port}"

    def minio(self) -> str:
        """Starts MinIO with the bucket `lake`. Returns its endpoint."""
        (self.work / "minio/lake").mkdir(parents=True)
        return self._start(
            ["minio", "server", "--address=127.0.0.1:0", self.work / "minio"],
            r"(?<=API: )http://127\.0\.0\.1:\d+",
            MINIO_ROOT_USER=KEY,
            MINIO_ROOT_PASSWORD=SECRET,
            MINIO_BROWSER="off",
            MINIO_UPDATE="off",
        )

    def local(self, claim: str, store: str | Path, *options: str) -> None:
        """Mounts a store with `forebay local`."""
        state = self.work / f"state-{claim}"
        command = [self._forebay, "local", self._mount_point(claim), store]
        command += [f"--data-dir={state}", f"--tier=SSD={state}/cache:1GiB"]
        self._start(command + [f"--option={option}" for option in options], r"\bready\b")

    def two_nodes(self, store: str, *options: str) -> str:
        """Mounts a store as node-0 and node-1 of one cluster. Returns the master's metrics URL."""
        command = [self._forebay, "playground", self.work / "cluster", store]
        command += ["--workers=2", "--mounts=0", "--tier-size=1GiB"]
        command += [f"--option={option}" for option in options]
        members = json.loads(self._start(command, r'^\{"processes".*'))["processes"]
        for n, worker in enumerate(member for member in members if member["role"] == "worker"):
            # The mounts of the playground itself are read-only.
            settings = {
                "mount_point": str(self._mount_point(f"node-{n}")),
                "master": members[0]["address"],
                "worker_socket": tomllib.loads(Path(worker["config"]).read_text())["socket"],
                "writable": True,
            }
            config = self.work / f"node-{n}.toml"
            config.write_text("".join(f"{k} = {json.dumps(v)}\n" for k, v in settings.items()))
            self._start([self._forebay, "fuse", "--config", config], r"\bready\b")
        return f"http://{members[0]['http']}/metrics"

    def _mount_point(self, claim: str) -> Path:
        (self.claims / claim).mkdir(parents=True)
        return self.claims / claim

    def _start(self, command: list[str | Path], ready: str, **variables: str) -> str:
        """Starts a server, and returns the first text of its output that matches `ready`."""
        process = subprocess.Popen(
            command,
            env=self.environment | variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            # Ctrl-C must not stop the store before the mounts that still write to it.
            process_group=0,
        )
        self.cleanup.callback(stop, process)
        watchdog = threading.Timer(TIMEOUT_SECONDS, process.terminate)
        watchdog.start()
        output = []
        try:
            for line in process.stdout:
                output.append(line)
                if found := re.search(ready, line):
                    # A full pipe would block the server.
                    threading.Thread(target=drain, args=[process, output]).start()
                    self.cleanup.push(lambda failure, *_: failure and show(command, output))
                    return found[0]
        finally:
            watchdog.cancel()
        show(command, output)
        raise RuntimeError(f"{command[0]} did not start")


def drain(process: subprocess.Popen[str], output: list[str]) -> None:
    with process.stdout as lines:
        output.extend(lines)


def show(command: list[str | Path], output: list[str]) -> None:
    print("== last output of", *command, file=sys.stderr)
    sys.stderr.writelines(output[-20:])


def stop(process: subprocess.Popen[str]) -> None:
    process.terminate()
    try:
        process.wait(TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        raise


@contextmanager
def testbed() -> Iterator[Testbed]:
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="hadoop.") as work, ExitStack() as cleanup:
        yield Testbed(Path(work), cleanup)
