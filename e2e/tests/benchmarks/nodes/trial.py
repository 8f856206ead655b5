"""What each group has: a test bed, MinIO, and a way to time Forebay and a floor in turns."""

import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from statistics import median

import results
from lake import S3, client
from presigned import presign, transfer
from sizes.machine import MIB
from sizes.pair import Pair
from sizes.scale import Scale
from testbed import Service, Testbed

COLUMNS = "Test", "Forebay", "Floor", "Ratio", "Ratios of the rounds", "Target"
BLOCK = memoryview(os.urandom(MIB))
# Threads may share it, because nobody looks at its bytes.
SINK = bytearray(MIB)


@dataclass
class Trial:
    bed: Testbed
    scale: Scale
    rounds: int

    @cached_property
    def minio(self) -> Service:
        return Service(self.bed.minio())

    @cached_property
    def s3(self) -> S3:
        # MinIO prints its address shortly before it serves requests.
        s3 = client(self.minio, attempts=8)
        s3.head_bucket(Bucket="lake")
        return s3

    def upload(self, directory: str, count: int, size: int) -> list[str]:
        """Creates objects in MinIO. Their keys are also their paths below a mount point."""
        keys = [f"{directory}/{n:05}" for n in range(count)]
        body = b"".join(blocks(size))
        transfer("PUT", [presign(self.s3, "put_object", key) for key in keys], 4, body)
        return keys

    def mount(self, pair: Pair, name: str, *options: str, store: Service | None = None) -> Path:
        """Mounts a prefix of MinIO under its name. Returns its directory on the near node."""
        options += f"endpoint={(store or self.minio).endpoint}", "path_style=true"
        pair.mount_uri(name, f"s3://lake/{name}", *options, sync="1h").check()
        pair.await_mount(name)
        return pair.host.root / name

    def compare(
        self,
        test: str,
        unit: str,
        target: float,
        forebay: Callable[[int], float],
        floor: Callable[[int], float],
    ) -> None:
        """Runs both sides in turns. Each gets the number of the round, and returns its rate."""
        rates: dict[Callable[[int], float], list[float]] = {floor: [], forebay: []}
        for turn in range(self.rounds):
            for side in list(rates)[:: -1 if turn % 2 else 1]:
                # No side pays for the writes of the other.
                os.sync()
                rates[side].append(side(turn))
        report_rates(test, unit, target, rates[forebay], rates[floor])


def report(test: str, forebay: str, floor: str = "", target: str = "") -> None:
    results.row(test, forebay, floor, "", "", target)


def report_rates(
    test: str, unit: str, target: float, forebay: list[float], floor: list[float]
) -> None:
    ratios = [ours / theirs for ours, theirs in zip(forebay, floor, strict=True)]
    rates = (f"{rate:,.{int(rate < 100)}f} {unit}" for rate in map(median, (forebay, floor)))
    spread = f"{min(ratios):.2f} to {max(ratios):.2f}" if len(ratios) > 1 else ""
    results.row(
        test, *rates, f"{median(ratios):.2f}", spread, f"ratio ≥ {target}" if target else ""
    )


def seconds(work: Callable[..., object], *arguments: object) -> float:
    start = time.perf_counter()
    work(*arguments)
    return time.perf_counter() - start


def blocks(size: int) -> list[memoryview]:
    return [BLOCK[:left] for left in range(size, 0, -MIB)]


def write(path: str | Path, size: int, flags: int = os.O_CREAT) -> None:
    descriptor = os.open(path, os.O_WRONLY | flags, 0o644)
    try:
        if sum(os.write(descriptor, block) for block in blocks(size)) != size:
            raise RuntimeError(f"short write to {path}")
    finally:
        os.close(descriptor)


def read(path: str | Path, size: int, drop: bool = False) -> None:
    """Reads a whole file. With `drop`, it then leaves the page cache."""
    descriptor, total = os.open(path, os.O_RDONLY), 0
    try:
        while length := os.readv(descriptor, [SINK]):
            total += length
        if drop:
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
    finally:
        os.close(descriptor)
    if total != size:
        raise RuntimeError(f"read {total} of {size} bytes from {path}")
