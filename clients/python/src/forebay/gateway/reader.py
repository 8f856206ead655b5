"""Reads one version of an object in ranges."""

import errno
import io
import os
from typing import Any

from ..files import SharedReader
from .client import Client

# What a request for a few bytes reads. A file up to this size takes one request.
_BLOCK = 256 << 10


class Reader(SharedReader):
    """Raises `ESTALE` once the object has been replaced or deleted."""

    def __init__(self, client: Client, name: str) -> None:
        version = _Version(client, name)
        super().__init__(version, _BLOCK)
        # fsspec's caches and `read_block` need this attribute.
        self.size = version.size


class _Version(io.RawIOBase):
    def __init__(self, client: Client, name: str) -> None:
        self._client = client
        self._name = name
        self._position = 0
        first = client.request("GET", name, headers=byte_range(0, _BLOCK))
        if first.status == 416:
            self._start, self.size, self._etag = b"", 0, ""
        else:
            whole = first.headers.get("content-range", f"/{len(first.body)}").rpartition("/")[2]
            self._start, self.size, self._etag = first.body, int(whole), first.headers["etag"]

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        position = offset + (0, self._position, self.size)[whence]
        if position < 0:
            raise OSError(errno.EINVAL, "negative position", f"forebay://{self._name}")
        self._position = position
        return position

    def readinto(self, buffer: Any) -> int:
        data = self._read(len(buffer))
        buffer[: len(data)] = data
        return len(data)

    def readall(self) -> bytes:
        return b"".join(iter(lambda: self._read(self.size), b""))

    def _read(self, length: int) -> bytes:
        start, end = self._position, min(self._position + length, self.size)
        data = self._start[start:end]
        if not data and start < end:
            headers = {**byte_range(start, end), "if-match": self._etag}
            try:
                response = self._client.request("GET", self._name, headers=headers)
            except FileNotFoundError:
                response = None
            if response is None or response.status == 416:
                raise OSError(errno.ESTALE, os.strerror(errno.ESTALE), f"forebay://{self._name}")
            data = response.body
        self._position += len(data)
        return data


def byte_range(start: int, end: int | None) -> dict[str, str]:
    """The header for the bytes from `start` up to, but not including, `end`."""
    return {"range": f"bytes={start}-{'' if end is None else end - 1}"}
