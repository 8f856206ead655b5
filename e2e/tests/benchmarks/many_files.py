"""Warm reads of very many small files against a tenth of them, in `forebay local`."""

import argparse
import os
import random
import statistics
import time
from pathlib import Path

from results import header, row
from testbed import testbed

SIZE = 4096
PER_DIRECTORY = 1_000
MOUNTS = {"frozen": "frozen=v1", "read-only": "write=off", "writable": "write=back"}


def read_from_disks() -> int:
    """KiB that this machine has read from its disks."""
    return int(Path("/proc/vmstat").read_text().split("\npgpgin ")[1].split()[0])


def epoch(root: Path, names: list[str]) -> tuple[float, float]:
    """Reads in a random order. Returns files per second, and KiB from disks per file."""
    paths = [f"{root}/{name}" for name in random.sample(names, len(names))]
    start, before = time.monotonic(), read_from_disks()
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        assert len(os.read(descriptor, SIZE)) == SIZE
        os.close(descriptor)
    return len(paths) / (time.monotonic() - start), (read_from_disks() - before) / len(paths)


def measure(what: str, root: Path, names: list[str], rounds: int) -> None:
    cells, rates = [what], []
    for some in names[: len(names) // 10], names:
        warm = [epoch(root, some) for _ in range(1 + rounds)][1:]
        rate, disk = map(statistics.median, zip(*warm, strict=True))
        cells += [f"{rate:,.0f}/s", f"{disk:.1f} KiB"]
        rates.append(rate)
    row(*cells, f"{rates[1] / rates[0]:.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, default=200_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("mounts", nargs="*", choices=MOUNTS)
    arguments = parser.parse_args()
    names = [f"{n // PER_DIRECTORY}/{n}" for n in range(arguments.files)]
    few, many = (f"{count:,} files" for count in (len(names) // 10, len(names)))
    header("Directory", few, "Disk per file", many, "Disk per file", "Ratio")
    with testbed() as outer:
        store = outer.directory("store")
        for name in names:
            (store / name).parent.mkdir(exist_ok=True)
            (store / name).write_bytes(random.randbytes(SIZE))
        measure("native", store, names, arguments.rounds)
        for what in arguments.mounts or MOUNTS:
            with testbed() as bed:
                bed.local(what, store, MOUNTS[what], cache="8GiB")
                bed.forebay("fs", "load", "--json", bed.claims / what)
                os.sync()
                measure(what, bed.claims / what, names, arguments.rounds)


if __name__ == "__main__":
    main()
