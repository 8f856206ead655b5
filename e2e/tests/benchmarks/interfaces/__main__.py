"""Times the same work on a tree of files through each interface, beside a peer.

docs/reference/benchmark.md describes the method.
"""

import argparse
import hashlib
import os
import random
import shutil
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from daemons import until
from lake import client, isolate
from results import header, row
from testbed import Service, Testbed, testbed

from . import clients
from .clients import PEERS, Client

STORE_DELAY_MS = 20
MIB = 1 << 20

# The MD5 of each file by its path.
Tree = dict[str, str]


def create_inputs(bed: Testbed, scale: float, seed: int) -> dict[str, Path]:
    """The seed chooses the sizes and the directories."""
    chance = random.Random(seed)
    sizes = {
        "small": [round(2 ** chance.uniform(9, 18)) for _ in range(round(150 * scale))],
        "large": [round(chance.uniform(60, 140) * MIB * scale) for _ in range(3)],
    }
    inputs = {name: bed.directory(name) for name in sizes}
    for name, root in inputs.items():
        for n, size in enumerate(sizes[name]):
            path = root / f"{chance.randrange(3)}/{chance.randrange(3)}/file-{n:04}"
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(os.urandom(size))
    return inputs


def on_disk(root: Path) -> Tree:
    """Hadoop adds checksums under hidden names."""
    files = root.rglob("file-*")
    return {str(it.relative_to(root)): hashlib.md5(it.read_bytes()).hexdigest() for it in files}


class Trial:
    """One input, and the checks of what a client has done with it."""

    def __init__(self, bed: Testbed, minio: Service, source: Path) -> None:
        self._bed = bed
        self._direct = clients.rclone(bed, minio)
        self._s3 = client(minio, attempts=8)
        self._source = source
        self._expected = on_disk(source)

    def store(self, prefix: str) -> None:
        self._direct.write(self._source, prefix)

    def steps(self, it: Client, prefix: str) -> Iterator[tuple[str, float]]:
        """Yields the seconds of each step that the client has, on files that are stored."""
        listed = []
        yield "list", seconds(lambda: listed.append(it.list(prefix)))
        assert all(Path(name).name in listed[0] for name in self._expected), listed
        if it.load:
            yield "load", seconds(it.load, prefix, self._bed.directory("loaded"))
        for step in ["first read", "second read"] if it.read else []:
            target = self._bed.directory("read") / "files"
            yield step, seconds(it.read, prefix, target)
            assert on_disk(target) == self._expected, step
            shutil.rmtree(target)
        if it.write:
            yield "write", seconds(it.write, self._source, f"{prefix}-written")
            self._check(f"{prefix}-written")
        yield "copy", seconds(it.copy, prefix, f"{prefix}-copied")
        self._check(f"{prefix}-copied")
        yield "rename", seconds(it.rename, prefix, f"{prefix}-renamed")
        self._check(f"{prefix}-renamed")
        yield "remove", seconds(it.remove, f"{prefix}-renamed")
        until(lambda: not self._keys(prefix) and not self._keys(f"{prefix}-renamed"), "removal")

    def _check(self, prefix: str) -> None:
        until(lambda: len(self._keys(prefix)) == len(self._expected), f"the store has {prefix}")
        target = self._bed.directory("stored")
        self._direct.read(prefix, target)
        assert on_disk(target) == self._expected, f"the store has other files below {prefix}"
        shutil.rmtree(target)

    def _keys(self, prefix: str) -> list[str]:
        found = self._s3.list_objects_v2(Bucket="lake", Prefix=f"{prefix}/").get("Contents", [])
        return [it["Key"] for it in found if not it["Key"].endswith("/")]


def seconds(work: Callable[..., object], *arguments: object) -> float:
    # No step pays for the writes of an earlier one.
    os.sync()
    start = time.perf_counter()
    work(*arguments)
    return time.perf_counter() - start


def measure(interface: str, name: str, source: Path) -> None:
    with testbed() as bed:
        minio = Service(bed.minio())
        trial = Trial(bed, minio, source)
        for prefix in "ours", "theirs":
            trial.store(prefix)
        ours, theirs = clients.start(bed, interface, bed.proxy(minio.endpoint, STORE_DELAY_MS))
        steps = zip(trial.steps(ours, "ours"), trial.steps(theirs, "theirs"), strict=True)
        for (step, own), (_, peer) in steps:
            row(f"{step}, {name}", f"{own:.2f}", f"{peer:.2f}", f"{peer / own:.2f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", default="", help=f"some of: {','.join(PEERS)}")
    parser.add_argument("--scale", type=float, default=1, help="factor for counts and sizes")
    parser.add_argument("--seed", type=int, default=1, help="another one gives other inputs")
    arguments = parser.parse_args()
    interfaces = arguments.rows.split(",") if arguments.rows else list(PEERS)
    if unknown := set(interfaces) - set(PEERS):
        parser.error(f"there is no interface {unknown.pop()!r}: use {', '.join(PEERS)}")
    isolate()
    with testbed() as bed:
        inputs = create_inputs(bed, arguments.scale, arguments.seed)
        for interface in interfaces:
            header(interface, "Seconds", f"Seconds of {PEERS[interface]}", "Ratio")
            for name, source in inputs.items():
                measure(interface, name, source)


if __name__ == "__main__":
    main()
