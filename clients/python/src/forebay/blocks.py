"""The kind of file that fsspec's `blockcache::` can attach its cache to."""

import io
import os
from typing import Any

# fsspec has no type information.
import fsspec  # type: ignore[import-not-found, import-untyped, unused-ignore]


class BlockReader(fsspec.spec.AbstractBufferedFile):  # type: ignore[misc]
    """Fetches all blocks from one open file, and therefore from one version."""

    def __init__(self, fs: Any, path: str, file: io.BufferedIOBase, block_size: int | None) -> None:
        self._file = file
        size = file.seek(0, os.SEEK_END)
        super().__init__(fs, path, block_size=block_size, cache_type="none", size=size)

    def read(self, length: int | None = -1) -> bytes:
        if self.closed:
            raise ValueError("read of closed file")
        # The cache would otherwise fetch by name, from whichever version is current.
        self.cache.multi_fetcher = None
        rest = max(self.size - self.loc, 0)
        length = rest if length is None or length < 0 else min(length, rest)
        cached: set[int] = getattr(self.cache, "blocks", set())
        first, last = self.loc // self.blocksize, (self.loc + length) // self.blocksize
        missing = set(range(first, last + 1)) - cached
        try:
            return bytes(super().read(length))
        except BaseException:
            # The cache records blocks before it fetches them, and would return zeros next time.
            cached -= missing
            raise
        finally:
            # A block past the end would count towards a complete copy.
            if last * self.blocksize >= self.size:
                cached.discard(last)

    def close(self) -> None:
        super().close()
        self._file.close()

    def _fetch_range(self, start: int, end: int) -> bytes:
        self._file.seek(start)
        return self._file.read(end - start)
