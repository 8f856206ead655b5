"""Decides which suites run, and in which order."""

import tomllib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import PurePosixPath


@dataclass(frozen=True)
class Table:
    """The content of .ci/suites.toml. A suite is the arguments of make that run it."""

    always: list[str]
    always_minutes: int
    budget_minutes: int
    paths: dict[str, list[str]]
    minutes: dict[str, int]

    def everything(self) -> list[str]:
        """The steps of `make test-all`."""
        return [*self.always, *self.minutes]

    def suites_of(self, files: Iterable[str]) -> list[str]:
        """The suites that changes of the files make due, in the order of the files."""
        rows = (self.paths.get(nearest(file, self.paths), []) for file in files)
        return list(dict.fromkeys(suite for row in rows for suite in row))

    def within(self, suites: Iterable[str], minutes_left: Callable[[], float]) -> Iterator[str]:
        """The suites that fit into the time that is left when their turn comes."""
        return (suite for suite in suites if self.minutes[suite] <= minutes_left())


def parse(text: str) -> Table:
    return Table(**tomllib.loads(text))


def nearest(file: str, paths: Iterable[str]) -> str:
    """The longest of the paths that is the file or contains it, or an empty string."""
    lineage = {file, *map(str, PurePosixPath(file).parents)}
    return max(lineage.intersection(paths), key=len, default="")
