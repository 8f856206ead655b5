"""Finds the Forebay mounts of this process in the kernel's mount table."""

import os
import re
from typing import NamedTuple

_ESCAPE = re.compile(rb"\\([0-7]{3})")


class Mount(NamedTuple):
    point: str
    writable: bool


class MountTable:
    """The mounts at the time of its creation."""

    def __init__(self) -> None:
        # Other file systems are `None`. They matter because they can cover a part of a mount.
        self._mounts: dict[str, Mount | None] = {}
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
