"""Runs one Forebay process, optionally under a memory limit, and observes it."""

import json
import os
import re
import subprocess
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection
from pathlib import Path

from testbed import Testbed

from .machine import Cgroup, cpu_seconds

MEMORY_BUDGET = "512MiB"
PATIENCE_SECONDS = 600


def until(what: str, holds: Callable[[], object], interval: float = 0.05) -> None:
    """Waits for a condition. An OSError means that it does not hold yet."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while time.monotonic() < deadline:
        with suppress(OSError):
            if holds():
                return
        time.sleep(interval)
    raise RuntimeError(f"not within {PATIENCE_SECONDS} s: {what}")


def get(address: str, target: str) -> str:
    with closing(HTTPConnection(address, timeout=60)) as connection:
        connection.request("GET", target)
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(f"GET {target}: status {response.status}")
        return response.read().decode()


def toml(value: object) -> str:
    match value:
        case dict():
            return "{" + ",".join(f"{key}={toml(value[key])}" for key in value) + "}"
        case list():
            return "[" + ",".join(map(toml, value)) + "]"
        case _:
            return json.dumps(value, default=str)


def kill(child: subprocess.Popen[bytes]) -> None:
    child.kill()
    child.wait()


class Process:
    def __init__(
        self, bed: Testbed, role: str, settings: dict[str, object], cgroup: Cgroup | None
    ) -> None:
        self.role = role
        self.peak_memory = 0
        self.cgroup = cgroup
        self._bed = bed
        self._http = f"127.0.0.1:{bed.reserve_port()}"
        self._config = bed.directory(role) / "config.toml"
        self._log = self._config.with_name("log")
        settings = settings | {"http": self._http, "memory": MEMORY_BUDGET}
        self._config.write_text("".join(f"{k} = {toml(v)}\n" for k, v in settings.items()))
        self.start()
        bed.cleanup.callback(self.kill)

    def start(self) -> None:
        command = [os.environ["FOREBAY_BIN"], self.role, "--config", self._config]
        with self._log.open("a") as log:
            self._child = subprocess.Popen(
                self.cgroup.wrap(*command) if self.cgroup else command,
                env=self._bed.environment,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._stopped = False

    def await_ready(self) -> None:
        until(f"the {self.role} is ready", lambda: self._get("/readyz") is not None)

    def stop(self) -> None:
        """Stops the process as the kubelet does by default."""
        self._stopped = True
        self._child.terminate()
        with suppress(subprocess.TimeoutExpired):
            self._child.wait(30)
        self.kill()

    def kill(self) -> None:
        self._stopped = True
        kill(self._child)

    def is_running(self) -> bool:
        return self._child.poll() is None

    def check(self) -> None:
        """Fails if the process has ended without being stopped."""
        if not self._stopped and not self.is_running():
            log = self._log.read_text(errors="replace")[-300:]
            raise RuntimeError(f"the {self.role} ended with status {self._child.returncode}: {log}")

    def series(self, name: str) -> dict[str, float]:
        """Returns the values of a metric by their labels; none if this version lacks it."""
        pattern = rf"(?m)^forebay_{self.role}_{name}(?:\{{(.*)\}})? (\S+)$"
        return {key: float(value) for key, value in re.findall(pattern, self._get("/metrics"))}

    def metric(self, name: str) -> int:
        return round(sum(self.series(name).values()))

    def memory(self) -> int:
        """Returns RssAnon in bytes, or 0 after the end of the process, and updates the peak."""
        with suppress(OSError, IndexError):
            if self._child.returncode is None:
                size = int(self._proc("status").split("RssAnon:")[1].split()[0]) << 10
                self.peak_memory = max(self.peak_memory, size)
                return size
        return 0

    def cpu_seconds(self) -> float:
        self.check()
        return cpu_seconds(self._child.pid)

    def written_bytes(self) -> int:
        """Returns what it has written to files, even if they were deleted before the writeback."""
        return int(self._proc("io").split("\nwrite_bytes:")[1].split()[0])

    def _proc(self, file: str) -> str:
        return Path(f"/proc/{self._child.pid}/{file}").read_text()

    def _get(self, target: str) -> str:
        self.check()
        return get(self._http, target)
