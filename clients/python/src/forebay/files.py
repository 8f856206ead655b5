"""Opens and reads local files in the form that fsspec expects."""

import io
import os


class _Reader(io.BufferedReader):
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
