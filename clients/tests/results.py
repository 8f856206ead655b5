"""Prints the results of benchmarks as Markdown tables.

The first cell names a row. It holds no measured figure, so that two runs can be compared.
"""

import statistics
from collections.abc import Sequence


def header(*columns: str) -> None:
    print()
    row(*columns)
    print("|---" * len(columns) + "|", flush=True)


def row(*cells: str) -> None:
    escaped = (" ".join(cell.split()).replace("|", r"\|") for cell in cells)
    print("|", " | ".join(escaped), "|", flush=True)


def median_min_max(rates: Sequence[float]) -> list[str]:
    return [f"{pick(rates):,.0f}" for pick in (statistics.median, min, max)]


def verdict(figure: float, target: float) -> str:
    return f"{target}: {'met' if figure >= target else 'MISSED'}"
