"""Names many files to a mount at once. See dataplane/fuse/src/kernel/ioctls.rs."""

import fcntl
import os
from collections.abc import Iterator

# The argument has paths relative to the directory, which each end in a NUL byte.
SIZE = 8192
# `_IOW('F', 1, char[8192])`
_AHEAD = 0x60004601
# `_IOWR('F', 2, char[8192])`, which answers with the own worker, its zone, and then two
# workers for each path.
_HOMES = 0xE0004602
_MAX_LOCATED = (SIZE // 8 - 2) // 2


def ahead(point: str, names: list[bytes]) -> None:
    """Has the files loaded."""
    for _ in _call(point, _AHEAD, names, most=SIZE):
        pass


def homes(point: str, names: list[bytes]) -> tuple[int, int, list[tuple[int, int]]]:
    """Returns the worker of this node, the zone of the homes, and the first two of each file.

    0 stands for none.
    """
    own = zone = 0
    pairs: list[tuple[int, int]] = []
    for count, answer in _call(point, _HOMES, names, most=_MAX_LOCATED):
        own, zone, *workers = memoryview(answer).cast("Q")[: 2 + 2 * count].tolist()
        pairs += zip(workers[::2], workers[1::2], strict=True)
    return own, zone, pairs


def _call(point: str, code: int, names: list[bytes], most: int) -> Iterator[tuple[int, bytearray]]:
    """Yields the number of names in each call, and its argument afterwards."""
    directory = os.open(point, os.O_RDONLY | os.O_DIRECTORY)
    try:
        for batch in _batches(names, most):
            argument = bytearray(b"\0".join(batch).ljust(SIZE, b"\0"))
            fcntl.ioctl(directory, code, argument)
            yield len(batch), argument
    finally:
        os.close(directory)


def _batches(names: list[bytes], most: int) -> Iterator[list[bytes]]:
    batch: list[bytes] = []
    size = 0
    for name in names:
        if size + len(name) >= SIZE or len(batch) == most:
            yield batch
            batch, size = [], 0
        batch.append(name)
        size += len(name) + 1
    yield batch
