"""Names the files that a program reads next to their mounts or the gateway, which load them."""

import itertools
import os
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, cast

from . import ioctls
from .claims import StrPath
from .filesystem import ForebayFileSystem
from .gateway.bucket import MAX_KEY_BYTES, Bucket
from .mounted import MountedClaim
from .mounts import MountTable, is_name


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
            ioctls.ahead(place, names)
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
                if is_name(key, MAX_KEY_BYTES):
                    yield claim, key
                continue
            path = cast(MountedClaim, claim).join(inside)
        if place := table.split(path):
            yield place
