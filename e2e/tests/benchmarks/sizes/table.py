"""Prints the rows of the table on stdout, and progress on stderr."""

import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

import results


def progress(text: str) -> None:
    print(time.strftime("%T"), text, file=sys.stderr, flush=True)


def percentiles(seconds: list[float]) -> str:
    if not seconds:
        return "not measured"
    ordered = sorted(seconds)
    return ", ".join(
        f"{name} {ordered[round(share * (len(ordered) - 1))] * 1000:,.1f} ms"
        for name, share in (("p50", 0.5), ("p99", 0.99), ("max", 1))
    )


class Table:
    def __init__(self) -> None:
        self.failed = False
        results.header("Test", "Measured", "Peak RssAnon and OOM kills")

    def add(self, test: str, figures: list[str], memory: str = "") -> None:
        results.row(test, "; ".join(figures), memory)

    @contextmanager
    def attempt(self) -> Iterator[list[str]]:
        """Collects figures. An exception ends the block, and becomes the last of them."""
        figures: list[str] = []
        try:
            yield figures
        except Exception as error:
            self.failed = True
            figures.append(f"failed: {str(error) or repr(error)}")
