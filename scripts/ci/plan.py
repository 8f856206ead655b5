"""Decides which suites run, and in which order."""

import tomllib
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase


@dataclass(frozen=True)
class Suite:
    step: str
    minutes: int
    paths: Sequence[str]
    first: bool = False
    whole: str = ""

    def is_concerned(self, changed: Iterable[str]) -> bool:
        return any(fnmatchcase(path, pattern) for path in changed for pattern in self.paths)


@dataclass(frozen=True)
class Table:
    always: list[str]
    suites: list[Suite]

    def everything(self) -> list[str]:
        """The steps of `make test-all`."""
        return self.always + list(dict.fromkeys(it.whole or it.step for it in self.suites))


def parse(text: str) -> Table:
    table = tomllib.loads(text)

    def expand(paths: list[str]) -> Iterator[str]:
        for path in paths:
            yield from table["groups"][path[1:]] if path.startswith("@") else [path]

    suites = [Suite(**row | {"paths": list(expand(row["paths"]))}) for row in table["suites"]]
    return Table(table["always"], suites)


def in_turn(suites: Iterable[Suite], passed: Sequence[str]) -> list[Suite]:
    """Suites that have waited longest come first. `passed` has steps, the latest one last."""
    turn = {step: number for number, step in enumerate(passed)}
    return sorted(suites, key=lambda suite: (not suite.first, turn.get(suite.step, -1)))


def within(suites: Iterable[Suite], minutes_left: Callable[[], float]) -> Iterator[Suite]:
    """The suites that fit into the time that is left when their turn comes."""
    return (suite for suite in suites if suite.minutes <= minutes_left())
