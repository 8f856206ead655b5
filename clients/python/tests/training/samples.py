"""Files that hold their own index."""

from pathlib import Path

FILE_SIZE = 4096


def content_of(index: int) -> bytes:
    return index.to_bytes(4, "big") * (FILE_SIZE // 4)


def fill(store: Path, files: int) -> Path:
    for index in range(files):
        (store / str(index)).write_bytes(content_of(index))
    return store
