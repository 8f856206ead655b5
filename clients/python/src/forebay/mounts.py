"""Finds the Forebay mounts of this process in the kernel's mount table."""

import os
import re
from typing import NamedTuple

from . import ioctls

_ESCAPE = re.compile(rb"\\([0-7]{3})")


class Mount(NamedTuple):
    point: str
    writable: bool


class MountTable:
    """The mounts at the time of its creation."""

    def __init__(self) -> None:
        # Other file systems are `None`. They matter because they can cover a part of a mount.
        self._mounts: dict[str, Mount | None] = {}
        self._directories: dict[str, tuple[str, bytes] | None] = {}
        with open("/proc/self/mountinfo", "rb") as table:
            for line in table:
                fields = line.split(b" ")
                point = os.fsdecode(_ESCAPE.sub(lambda code: bytes([int(code[1], 8)]), fields[4]))
                is_forebay = fields[fields.index(b"-") + 1] == b"fuse.forebay"
                writable = fields[5].startswith(b"rw")
                self._mounts[point] = Mount(point, writable) if is_forebay else None

    def find(self, path: str) -> Mount | None:
        """Returns the Forebay mount that has an absolute, normalized path. Follows no links."""
        while path and path not in self._mounts:
            path = path.rpartition("/")[0]
        return self._mounts.get(path)

    def split(self, path: str) -> tuple[str, bytes] | None:
        """Returns the mount point of a file, and a path from there that an ioctl can take."""
        directory, slash, name = path.rpartition("/")
        directory += slash
        if directory not in self._directories:
            self._directories[directory] = self._split(os.path.abspath(directory), b"/")
        # Links are resolved only outside of mounts. Inside, that would look up one name after
        # another, and the mount looks up many at once.
        if place := self._directories[directory]:
            place = place[0], place[1] + os.fsencode(name)
        elif "\0" not in path:
            place = self._split(os.path.realpath(path), b"")
        return place if place and is_name(place[1], ioctls.SIZE - 1) else None

    def _split(self, path: str, end: bytes) -> tuple[str, bytes] | None:
        mount = self.find(path)
        if mount is None:
            return None
        inside = os.fsencode(path[len(mount.point) + 1 :])
        return mount.point, inside and inside + end


def is_name(name: bytes, limit: int) -> bool:
    return 0 < len(name) <= limit and b"\0" not in name
