"""Clusters on this machine, whose commands are run with `--json`."""

import json
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from daemons import StartError, WaitError, last_line, start, until
from references.sources import ENVIRONMENT, TIMEOUT_SECONDS, GenerationError, run

# The objects that a command printed.
Lines = list[dict[str, Any]]


@dataclass
class Playground:
    programs: Path
    directory: Path
    # Everything that each command has printed.
    printed: dict[str, Lines] = field(default_factory=dict)
    master: str = ""

    @property
    def environment(self) -> dict[str, str]:
        # Without root, mounting needs fusermount3 on the path.
        return ENVIRONMENT | {"HOME": str(self.directory), "PATH": os.defpath}

    @contextmanager
    def daemon(self, *arguments: str | Path, **variables: str) -> Iterator[str]:
        """Runs `forebay` during the block, and gives the line that it prints when it is ready."""
        log = self.directory / f"{arguments[0]}.log"
        command = [self.programs / "forebay", *arguments]
        environment = self.environment | variables
        with log.open("w") as errors, ExitStack() as cleanup:
            try:
                server = start(
                    cleanup, command, ".+", environment, errors=errors, seconds=TIMEOUT_SECONDS
                )
            except StartError:
                message = f"`forebay {arguments[0]}` does not start: {last_line(log)}"
                raise GenerationError(message) from None
            yield server.found

    @contextmanager
    def running(self, name: str, *arguments: str) -> Iterator[Lines]:
        """Starts a cluster in the subdirectory `name`, and gives its processes."""
        with self.daemon("playground", self.directory / name, *arguments) as line:
            started = json.loads(line)
            self.keep("playground", [started])
            self.master = started["processes"][0]["address"]
            yield started["processes"]

    def ask(self, command: str, *arguments: str | Path, statuses: tuple[int, ...] = (0,)) -> Lines:
        """Runs a command without keeping its output."""
        words = ["forebay", *command.split(), *map(str, arguments), "--json"]
        result = run(self.programs, words, self.environment | {"FOREBAY_MASTER": self.master})
        if result.returncode not in statuses:
            raise GenerationError(
                f"`{' '.join(words)}` exits with {result.returncode}: {result.stderr.strip()}"
            )
        try:
            return [json.loads(line) for line in result.stdout.splitlines()]
        except json.JSONDecodeError:
            raise GenerationError(f"`{' '.join(words)}` prints something else than JSON") from None

    def run(self, command: str, *arguments: str | Path, statuses: tuple[int, ...] = (0,)) -> None:
        self.keep(command, self.ask(command, *arguments, statuses=statuses))

    def run_until(self, what: str, holds: Callable[[Lines], bool], *command: str) -> None:
        """Repeats a command, and keeps only the output that shows `what`."""

        def showing() -> Lines | None:
            lines = self.ask(*command)
            return lines if holds(lines) else None

        try:
            # Workers report with their heartbeats, which nothing announces.
            lines = until(showing, seconds=TIMEOUT_SECONDS, interval=0.05)
        except WaitError:
            message = f"the JSON of `forebay {command[0]}` never shows {what}"
            raise GenerationError(message) from None
        self.keep(command[0], lines)

    def keep(self, command: str, lines: Lines) -> None:
        self.printed.setdefault(f"forebay {command}", []).extend(lines)
