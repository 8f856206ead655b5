"""Opens and reads local files in the form that fsspec expects."""

import io
import os
import sys
import threading


class SharedReader(io.BufferedReader):
    """Keeps the `seek` and `read` of a native thread together.

    The threads of DuckDB share one file, and each calls `seek` and then `read` without a lock. So a
    `read` starts where its caller's `seek` pointed, also if another caller has moved on since. All
    Python threads count as one caller, because a pool may run each call on another thread.
    """

    def __init__(self, raw: io.RawIOBase, buffer_size: int = io.DEFAULT_BUFFER_SIZE) -> None:
        super().__init__(raw, buffer_size)
        self._lock = threading.Lock()
        # The position of each caller that has sought and not read yet.
        self._sought: dict[int | None, int] = {}
        self._last_caller: int | None = None

    def seek(self, offset: int, whence: int = os.SEEK_SET, /) -> int:
        caller = _native_caller()
        with self._lock:
            position = self._sought[caller] = super().seek(offset, whence)
            self._last_caller = caller
            return position

    def read(self, size: int | None = -1, /) -> bytes:
        caller = _native_caller()
        with self._lock:
            position = self._sought.pop(caller, None)
            if position is None:
                # The callers take turns at reading in sequence.
                self._sought.clear()
            elif caller != self._last_caller:
                super().seek(position)
            self._last_caller = caller
            return super().read(size)


def _native_caller() -> int | None:
    """Returns the ID of this thread if no Python code is below the method that asks."""
    return None if sys._getframe(1).f_back else threading.get_ident()


class _Reader(SharedReader):
    @property
    def size(self) -> int:
        """fsspec's caches and `read_block` need this attribute."""
        return os.fstat(self.fileno()).st_size


def open_file(local: str, mode: str) -> io.BufferedIOBase:
    """Like `open` in a binary mode, without its terminal check, a request to the FUSE host."""
    raw = io.FileIO(local, mode)
    if "+" in mode:
        return io.BufferedRandom(raw)
    return _Reader(raw) if "r" in mode else io.BufferedWriter(raw)


def read_range(local: str, start: int | None, end: int | None) -> bytes:
    """Returns the same bytes as `content[start:end]`."""
    with io.FileIO(local) as file:
        if start is None and end is None:
            return file.readall()
        start, end, _ = slice(start, end).indices(os.fstat(file.fileno()).st_size)
        parts = []
        # One call returns at most 2 GiB.
        while start < end and (part := os.pread(file.fileno(), end - start, start)):
            parts.append(part)
            start += len(part)
        return b"".join(parts)
