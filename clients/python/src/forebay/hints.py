"""Names the files that a program reads next to their mounts or the gateway, which load them."""

import fcntl
import itertools
import os
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, cast

from .claims import StrPath
from .filesystem import ForebayFileSystem
from .gateway.bucket import MAX_KEY_BYTES, Bucket
from .mounted import MountedClaim
from .mounts import MountTable

# The request of dataplane/fuse/src/kernel/ahead.rs: `_IOW('F', 1, char[8192])` on a directory,
# with relative paths that each end in a NUL byte.
_AHEAD = 0x60004601
_SIZE = 8192


def ahead(paths: Iterable[StrPath], *, storage_options: Mapping[str, Any] | None = None) -> int:
    """Starts to load files into the cache of this node, in the given order.

    `paths` are local paths or `forebay://` URLs, for which `storage_options` are the arguments of
    `ForebayFileSystem`. Missing files and paths outside of Forebay are ignored. Returns when the
    files have been looked up, with the number of paths that were passed to a mount or the
    gateway.
    """
    if isinstance(paths, str | bytes):
        raise TypeError("ahead() takes a list of paths, not one path")
    located = _locate(paths, ForebayFileSystem(**(storage_options or {})))
    count = 0
    for place, run in itertools.groupby(located, key=lambda pair: pair[0]):
        names = [name for _, name in run]
        if isinstance(place, Bucket):
            place.ahead(names)
        else:
            _send_to_mount(place, names)
        count += len(names)
    return count


def _locate(
    paths: Iterable[StrPath], fs: ForebayFileSystem
) -> Iterator[tuple[Bucket | str, bytes]]:
    """Yields the bucket or mount point of each file, and its path from there."""
    table = MountTable()
    for given in paths:
        path = os.fspath(given)
        if path.startswith("forebay://"):
            claim, inside = fs._split(path)
            if isinstance(claim, Bucket):
                key = claim.key(inside).encode(errors="surrogateescape")
                if _is_name(key, MAX_KEY_BYTES):
                    yield claim, key
                continue
            path = cast(MountedClaim, claim).join(inside)
        local = os.path.abspath(path)
        # Links are resolved only outside of mounts. Inside, that would look up one name after
        # another, and the mount looks up many at once.
        mount = table.find(local) or table.find(local := os.path.realpath(local))
        if mount and _is_name(name := os.fsencode(local[len(mount.point) + 1 :]), _SIZE - 1):
            yield mount.point, name


def _is_name(name: bytes, limit: int) -> bool:
    return 0 < len(name) <= limit and b"\0" not in name


def _send_to_mount(point: str, names: list[bytes]) -> None:
    directory = os.open(point, os.O_RDONLY | os.O_DIRECTORY)
    try:
        for request in _requests(names):
            fcntl.ioctl(directory, _AHEAD, request.ljust(_SIZE, b"\0"))
    finally:
        os.close(directory)


def _requests(names: list[bytes]) -> Iterator[bytearray]:
    request = bytearray()
    for name in names:
        if len(request) + len(name) >= _SIZE:
            yield request
            request = bytearray()
        request += name + b"\0"
    yield request
