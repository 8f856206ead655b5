"""Runs a benchmark with two programs in turns, and prints their tables side by side.

FOREBAY_BIN names this build. The output of each run goes to stderr.
"""

import argparse
import os
import re
import signal
import statistics
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable
from itertools import groupby

import results
from sizes.arguments import count
from sizes.table import progress

THIS = "this build"
FIGURE = re.compile(r"(\d[\d,]*(?:\.(\d+))?)((?:[ /][^\d:]*)?)")

# Headers and names of rows may repeat, so each key includes the number of its occurrence.
Rows = dict[tuple[str, int], list[str]]
Tables = dict[tuple[tuple[str, ...], int], Rows]


def cells_of(line: str) -> list[str]:
    return [cell.strip().replace(r"\|", "|") for cell in re.split(r"(?<!\\)\|", line)[1:-1]]


def parse(lines: Iterable[str]) -> Tables:
    tables: Tables = {}
    for is_table, block in groupby(lines, lambda line: line.startswith("|")):
        if is_table:
            header, _, *body = map(cells_of, block)
            occurrence = sum(columns == tuple(header) for columns, _ in tables)
            rows = tables[tuple(header), occurrence] = {}
            seen: Counter[str] = Counter()
            for cells in body:
                seen[cells[0]] += 1
                rows[cells[0], seen[cells[0]]] = cells + [""] * (len(header) - len(cells))
    return tables


def value_of(figure: re.Match[str]) -> float:
    return float(figure[1].replace(",", ""))


def summarize(cells: list[str]) -> str:
    """Returns the median if all cells are one figure in the same unit, or else each text."""
    figures = [FIGURE.fullmatch(cell) for cell in cells]
    if not all(figures) or len({figure[3] for figure in figures}) > 1:
        return " / ".join(filter(None, dict.fromkeys(cells)))
    digits = max(len(figure[2] or "") for figure in figures)
    return f"{statistics.median(map(value_of, figures)):,.{digits}f}{figures[0][3]}"


def with_factor(ours: str, theirs: str) -> str:
    new, old = FIGURE.fullmatch(ours), FIGURE.fullmatch(theirs)
    if new and old and new[3] == old[3] and value_of(old):
        return f"{ours} ({value_of(new) / value_of(old):.2f} x)"
    return ours


def compare(name: str, theirs: list[Tables], ours: list[Tables]) -> list[list[list[str]]]:
    """Returns tables with their headers. Each column in which the programs differ becomes two."""
    tables = []
    for key in dict.fromkeys(key for run in ours + theirs for key in run):
        rows = dict.fromkeys(row for run in ours + theirs for row in run.get(key, {}))
        header = key[0]
        absent = ["not measured"] * len(header)
        columns = [[header[0], *(title for title, _ in rows)]]
        for n, title in enumerate(header[1:], 1):
            old, new = (
                [summarize([run.get(key, {}).get(row, absent)[n] for run in runs]) for row in rows]
                for runs in (theirs, ours)
            )
            if old == new:
                columns.append([title, *new])
            else:
                columns.append([f"{title} ({name})", *old])
                columns.append([f"{title} ({THIS})", *map(with_factor, new, old)])
        tables.append([list(row) for row in zip(*columns, strict=True)])
    return tables


def run(command: list[str], program: str) -> tuple[Tables, int]:
    """Returns the tables and the exit status."""
    lines = []
    with subprocess.Popen(
        command,
        env=os.environ | {"FOREBAY_BIN": program},
        stdout=subprocess.PIPE,
        text=True,
        # The benchmark must get only one signal, because a second would interrupt its cleanup.
        start_new_session=True,
    ) as child:
        try:
            for line in child.stdout:
                sys.stderr.write(line)
                lines.append(line)
        except KeyboardInterrupt:
            child.terminate()
            child.communicate()
            sys.exit(130)
    return parse(lines), child.returncode


def main() -> None:
    parser = argparse.ArgumentParser(prog="against", description=__doc__)
    parser.add_argument("--turns", type=count, default=3, help="runs of each [default: 3]")
    parser.add_argument("name", help="of the other program in the tables")
    parser.add_argument("program", help="path of the other program")
    parser.add_argument("command", nargs=argparse.PARSER)
    arguments = parser.parse_args()
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)
    programs = {arguments.name: arguments.program, THIS: os.environ["FOREBAY_BIN"]}
    runs: dict[str, list[Tables]] = {name: [] for name in programs}
    failures = []
    for turn in range(arguments.turns):
        for name in list(programs)[:: -1 if turn % 2 else 1]:
            progress(f"turn {turn + 1} of {arguments.turns}: {name}")
            tables, status = run(arguments.command, programs[name])
            if not tables:
                sys.exit(f"against: the run of {name} printed no table (status {status})")
            runs[name].append(tables)
            if status:
                failures.append(f"against: turn {turn + 1} of {name} ended with status {status}")
    print(f"\nMedians; turns: {arguments.turns}. In parentheses: {THIS} over {arguments.name}.")
    for header, *rows in compare(arguments.name, *runs.values()):
        results.header(*header)
        for row in rows:
            results.row(*row)
    sys.exit("\n".join(failures) or 0)


if __name__ == "__main__":
    main()
