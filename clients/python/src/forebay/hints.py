"""Names the files that a program reads next to their mounts, which then load them."""

import fcntl
import itertools
import os
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from .claims import StrPath
from .filesystem import ForebayFileSystem
from .mounts import MountTable

# The request of dataplane/fuse/src/kernel/ahead.rs: `_IOW('F', 1, char[8192])` on a directory,
# with relative paths that each end in a NUL byte.
_AHEAD = 0x60004601
_SIZE = 8192


def ahead(paths: Iterable[StrPath], *, storage_options: Mapping[str, Any] | None = None) -> int:
    """Starts to load files into the cache of this node, in the given order.

    `paths` are local paths or `forebay://` URLs, for which `storage_options` are the arguments of
    `ForebayFileSystem`. Missing files and paths outside of Forebay are ignored. Returns when the
    files have been looked up, with the number of paths that were passed to a mount.
    """
    if isinstance(paths, str | bytes):
        raise TypeError("ahead() takes a list of paths, not one path")
    located = _locate(paths, ForebayFileSystem(**(storage_options or {})))
    count = 0
    for point, run in itertools.groupby(located, key=lambda pair: pair[0]):
        names = [name for _, name in run]
        directory = os.open(point, os.O_RDONLY | os.O_DIRECTORY)
        try:
            for request in _requests(names):
                fcntl.ioctl(directory, _AHEAD, request.ljust(_SIZE, b"\0"))
        finally:
            os.close(directory)
        count += len(names)
    return count


def _locate(paths: Iterable[StrPath], fs: ForebayFileSystem) -> Iterator[tuple[str, bytes]]:
    """Yields the mount point of each file, and its path from there."""
    table = MountTable()
    for given in paths:
        path = os.fspath(given)
        local = os.path.abspath(fs._unchecked_path(path) if path.startswith("forebay://") else path)
        # Links are resolved only outside of mounts. Inside, that would look up one name after
        # another, and the mount looks up many at once.
        mount = table.find(local) or table.find(local := os.path.realpath(local))
        if mount:
            name = os.fsencode(local[len(mount.point) + 1 :])
            if 0 < len(name) < _SIZE and b"\0" not in name:
                yield mount.point, name


def _requests(names: list[bytes]) -> Iterator[bytearray]:
    request = bytearray()
    for name in names:
        if len(request) + len(name) >= _SIZE:
            yield request
            request = bytearray()
        request += name + b"\0"
    yield request
