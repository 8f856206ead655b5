"""What the file system needs from a claim, whether it is mounted or behind the gateway."""

import errno
import io
import os
from abc import ABC, abstractmethod
from typing import Any

# fsspec's description of a file, without its name.
Info = dict[str, Any]


class NotMountedError(OSError):
    """A claim has no mount, and no gateway serves it.

    Not a `FileNotFoundError`, which libraries take for "no data yet".
    """


class Claim(ABC):
    """The files of a claim. Paths are relative to its root, which is the empty path."""

    def __init__(self, name: str) -> None:
        self.name = name

    @abstractmethod
    def info(self, path: str) -> Info: ...

    @abstractmethod
    def entries(self, path: str) -> dict[str, Info]:
        """Describes the children of a directory. Raises `NotADirectoryError` for a file."""

    def children(self, path: str) -> list[str]:
        """Returns the names of `entries`."""
        return list(self.entries(path))

    @abstractmethod
    def is_link(self, path: str) -> bool: ...

    @abstractmethod
    def open(self, path: str, mode: str) -> io.BufferedIOBase:
        """Opens a file in a binary mode. A new file gets its missing parents."""

    @abstractmethod
    def read(self, path: str, start: int | None, end: int | None) -> bytes:
        """Returns the same bytes as `content[start:end]`."""

    @abstractmethod
    def copy(self, path: str, other: "Claim", target: str) -> bool:
        """Copies a file. Returns `False` if the caller must read and write it instead."""

    @abstractmethod
    def rename(self, path: str, other: "Claim", target: str) -> bool:
        """Renames a file or directory. Returns `False` if it must be copied instead."""

    @abstractmethod
    def touch(self, path: str) -> None:
        """Updates the time of an existing file, if that is possible without writing it."""

    @abstractmethod
    def mkdir(self, path: str, *, parents: bool, exist_ok: bool = False) -> None: ...

    @abstractmethod
    def rmdir(self, path: str) -> None: ...

    @abstractmethod
    def unlink(self, path: str) -> None: ...

    @abstractmethod
    def remove(self, path: str, depth: int | None) -> None:
        """Deletes a file, or a directory with at most `depth` levels below it."""

    @abstractmethod
    def catch_up(self) -> None:
        """Waits until the claim shows everything that other nodes have published."""

    def _refuse_dots(self, path: str) -> None:
        if ".." in path and ".." in path.split("/"):
            raise self._error(errno.EACCES, path, "'..' is not allowed")

    def _error(self, code: int, path: str, text: str = "") -> OSError:
        """Returns the subclass of `OSError` that belongs to `code`."""
        return OSError(code, text or os.strerror(code), f"forebay://{self.name}/{path}")
