"""Asks the mounts of this process on which nodes files are cached."""

import functools
import os
import socket
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

from .claims import StrPath
from .filesystem import ForebayFileSystem
from .mounted import MountedClaim

# See dataplane/fuse/src/fs/attributes.rs: a line with the bytes of an extent, one with the position
# of each extent's host, and for each host one with its node and the addresses of its pods. Only
# volumes on Kubernetes have it.
_ATTRIBUTE = "user.forebay.hosts"
# Each file is a round trip to the masters.
_THREADS = 8


class Located(NamedTuple):
    """What a mount knows about some files."""

    # For each file, the nodes on which the cache prefers to keep it, best first. Empty if unknown.
    homes: list[tuple[str, ...]]
    # The node of this process. The attribute reveals it only if it is one of the homes.
    own: str | None = None
    # Processes of one zone get the same homes. The attribute is the same in all zones.
    zone: str = ""


class _Host(NamedTuple):
    node: str
    addresses: list[str]


def locate(paths: Sequence[StrPath], storage_options: Mapping[str, Any] | None = None) -> Located:
    """Returns the homes of local paths or `forebay://` URLs. Opens and loads no file."""
    fs = ForebayFileSystem(**(storage_options or {}))
    local = [_local_path(os.fspath(path), fs) for path in paths]
    size = len(local) // _THREADS + 1
    shares = (local[start : start + size] for start in range(0, len(local), size))
    with ThreadPoolExecutor(_THREADS, "forebay-homes") as pool:
        answers = pool.map(lambda share: [_host_of(path) for path in share], shares)
        hosts = [host for answer in answers for host in answer]
    own = next((host.node for host in hosts if host and any(map(_is_own, host.addresses))), None)
    return Located([(host.node,) if host else () for host in hosts], own)


def _local_path(path: str, fs: ForebayFileSystem) -> str | None:
    if not path.startswith("forebay://"):
        return path
    claim, inside = fs._split(path)
    return claim.join(inside) if isinstance(claim, MountedClaim) else None


def _host_of(path: str | None) -> _Host | None:
    """Returns the host that has most of the extents of a file."""
    if path is None:
        return None
    try:
        _, extents, *hosts = os.getxattr(path, _ATTRIBUTE).decode().splitlines()
        positions = extents.split()
        node, *addresses = hosts[int(max(positions, key=positions.count))].split()
    except (OSError, ValueError, IndexError):
        return None
    return _Host(node, addresses)


@functools.lru_cache(maxsize=4096)
def _is_own(address: str) -> bool:
    """Only an address of this pod can be bound. Nothing is sent, and no name is resolved."""
    try:
        family, *_, target = socket.getaddrinfo(address, 0, flags=socket.AI_NUMERICHOST)[0]
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind(target)
    except (OSError, UnicodeError):
        return False
    return True
