"""Runs one Forebay process or command, and observes it."""

import os
import re
import subprocess
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import daemons
from daemons import get, kill, spawn
from testbed import Testbed

MEMORY_BUDGET = "512MiB"
PATIENCE_SECONDS = 600


def until(what: str, holds: Callable[[], object], interval: float = 0.05) -> None:
    """Waits for a condition. An OSError means that it does not hold yet."""

    def attempt() -> object:
        with suppress(OSError):
            return holds()

    daemons.until(attempt, what, seconds=PATIENCE_SECONDS, interval=interval)


def cpu_seconds(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


class Process:
    """`launcher` is a command that runs the one in its further arguments."""

    def __init__(
        self, bed: Testbed, role: str, settings: dict[str, object], launcher: Sequence[str | Path]
    ) -> None:
        self.role = role
        self.settings = settings
        self.peak_memory = 0
        self._launcher = launcher
        self._bed = bed
        self._http = f"127.0.0.1:{bed.reserve_port()}"
        self._config = bed.config(role, settings | {"http": self._http, "memory": MEMORY_BUDGET})
        self._log = self._config.with_name("log")
        self.start()
        bed.cleanup.callback(self.kill)

    def start(self) -> None:
        command = [*self._launcher, os.environ["FOREBAY_BIN"], self.role, "--config", self._config]
        self._child = spawn(command, self._bed.environment, self._log)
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
