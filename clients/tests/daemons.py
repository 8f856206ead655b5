"""Starts processes, waits until they are ready, and stops them.

`testbed` builds on it. Scripts that need an environment of their own use it directly.
"""

import re
import socket
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import IO

TIMEOUT_SECONDS = 120


@dataclass
class Server:
    process: subprocess.Popen[str]
    # The text of its output that said that it is ready, and all output up to there.
    found: str
    output: str
    # Its output so far, which grows while it runs.
    lines: list[str]


class StartError(RuntimeError):
    """A server has ended, or was not ready in time."""

    def __init__(self, program: str | Path, lines: list[str]) -> None:
        super().__init__(f"{program} did not start")
        self.lines = lines


class WaitError(RuntimeError):
    """A condition did not hold in time."""


def start(
    cleanup: ExitStack,
    command: Sequence[str | Path],
    ready: str,
    environment: Mapping[str, str],
    *,
    errors: IO[str] | int = subprocess.STDOUT,
    seconds: float = TIMEOUT_SECONDS,
) -> Server:
    """Starts a server, and waits for a line of its output that matches `ready`.

    `cleanup` stops it. Its stderr is part of the output, unless `errors` names another file.
    """
    process = subprocess.Popen(
        command,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=errors,
        encoding="utf-8",
        errors="replace",
        # Ctrl-C must not stop the store before the mounts that still write to it.
        start_new_session=True,
    )
    cleanup.callback(stop, process)
    assert process.stdout, "it is a pipe"
    watchdog = threading.Timer(seconds, process.terminate)
    watchdog.start()
    lines = []
    try:
        for line in process.stdout:
            lines.append(line)
            if found := re.search(ready, line):
                server = Server(process, found[0], "".join(lines), lines)
                # A full pipe would block the server.
                threading.Thread(target=drain, args=[process.stdout, lines]).start()
                return server
    finally:
        watchdog.cancel()
    process.stdout.close()
    raise StartError(command[0], lines)


def drain(pipe: IO[str], lines: list[str]) -> None:
    with pipe:
        lines.extend(pipe)


def stop(process: subprocess.Popen[str]) -> None:
    """Unlike SIGKILL, SIGTERM makes `forebay` unmount and stop its children."""
    process.terminate()
    try:
        process.wait(TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        raise


def spawn(
    command: Sequence[str | Path], environment: Mapping[str, str], log: Path
) -> subprocess.Popen[bytes]:
    """Starts a process that appends its output to `log`. The caller must end it."""
    with log.open("a") as output:
        return subprocess.Popen(
            command, env=environment, stdout=output, stderr=output, start_new_session=True
        )


def kill(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    process.wait()


def reserve_port(cleanup: ExitStack) -> int:
    """Returns a port for a server that cannot choose one. Linux gives it to no other socket."""
    holder = cleanup.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    return int(holder.getsockname()[1])


def until[T](
    holds: Callable[[], T | None], what: str = "", *, seconds: float = 90, interval: float = 0.1
) -> T:
    """Calls `holds` until its result is true, and returns that result."""
    deadline = time.monotonic() + seconds
    while not (result := holds()):
        if time.monotonic() >= deadline:
            raise WaitError(f"not within {seconds} s: {what}")
        time.sleep(interval)
    return result


def get(address: str, target: str) -> str:
    """Returns the body of a successful GET. Any other status is an OSError."""
    with closing(HTTPConnection(address, timeout=60)) as connection:
        connection.request("GET", target)
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(f"GET {target}: status {response.status}")
        return response.read().decode()


def last_line(log: Path) -> str:
    return log.read_text("utf-8").strip().rpartition("\n")[2]
