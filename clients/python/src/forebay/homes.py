"""Asks the mounts of this process which workers cache files."""

import functools
import os
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from . import ioctls
from .claims import StrPath
from .filesystem import ForebayFileSystem
from .mounted import MountedClaim
from .mounts import MountTable


class Located(NamedTuple):
    """What a mount knows about some files. A node goes by the ID of its worker."""

    # For each file, the nodes on which the cache prefers to keep it, best first. Empty if unknown.
    homes: list[tuple[str, ...]]
    # The node of this process, if it has a worker.
    own: str | None = None
    # Processes of one zone get the same homes.
    zone: str = ""


def locate(paths: Sequence[StrPath], storage_options: Mapping[str, Any] | None = None) -> Located:
    """Returns the homes of local paths or `forebay://` URLs. Opens and loads no file."""
    fs = ForebayFileSystem(**(storage_options or {}))
    table = MountTable()
    by_mount: dict[str, dict[int, bytes]] = defaultdict(dict)
    for position, path in enumerate(paths):
        local = _local_path(os.fspath(path), fs)
        if local and (place := table.split(local)):
            by_mount[place[0]][position] = place[1]

    homes: list[tuple[str, ...]] = [()] * len(paths)
    own, zone = None, ""
    for point, names in by_mount.items():
        worker, limit, pairs = ioctls.homes(point, list(names.values()))
        own = own or (str(worker) if worker else None)
        zone = zone or (str(limit) if limit else "")
        for position, pair in zip(names, pairs, strict=True):
            homes[position] = _nodes(pair)
    return Located(homes, own, zone)


def _local_path(path: str, fs: ForebayFileSystem) -> str | None:
    if not path.startswith("forebay://"):
        return path
    claim, inside = fs._split(path)
    return claim.join(inside) if isinstance(claim, MountedClaim) else None


@functools.lru_cache(maxsize=1 << 16)
def _nodes(workers: tuple[int, int]) -> tuple[str, ...]:
    return tuple(str(worker) for worker in workers if worker)
