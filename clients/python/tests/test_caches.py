"""fsspec's caches on top of the file system."""

import errno
import os
from pathlib import Path

import fsspec
import pytest
from servers import Bucket, mount, on_both_paths, on_the_gateway

from forebay import ForebayFileSystem

BLOCK = 1 << 19


@on_both_paths
def test_keys_follow_the_content(fs: ForebayFileSystem, folder: str) -> None:
    path, keys, checksums = f"{folder}/file", set(), set()
    for digit in range(10):
        fs.pipe_file(path, b"%d" % digit)
        keys |= {fs.ukey(path), fs.ukey(path)}
        checksums.add(fs.checksum(path))
    assert len(keys) == len(checksums) == 10


def test_keys_of_a_mount_follow_the_bucket(store: Bucket, tmp_path: Path) -> None:
    with mount(store, tmp_path / "data", sync="always"):
        fs, keys = ForebayFileSystem(root=tmp_path), set()
        for digit in range(10):
            store.put("file", b"%d" % digit)
            keys.add(fs.ukey("data/file"))
    assert len(keys) == 10


@on_both_paths
@pytest.mark.parametrize("cache", ["blockcache", "filecache", "simplecache"])
@pytest.mark.parametrize("size", [0, 1000])
def test_chained_urls(
    fs: ForebayFileSystem, folder: str, tmp_path: Path, cache: str, size: int
) -> None:
    url, content = f"{cache}::forebay://{folder}/file", os.urandom(size)
    options = {"forebay": fs.storage_options, cache: {"cache_storage": str(tmp_path)}}
    with fsspec.open(url, "wb", **options) as file:
        file.write(content)
    for _ in range(2):
        with fsspec.open(url, **options) as file:
            assert file.read() == content


@on_both_paths
def test_a_partial_copy_is_completed(fs: ForebayFileSystem, folder: str, tmp_path: Path) -> None:
    path, content = f"{folder}/file", os.urandom(2 * BLOCK)
    fs.pipe_file(path, content)
    cached = fsspec.filesystem("blockcache", fs=fs, cache_storage=str(tmp_path))
    for start in BLOCK + 1, 0:
        with cached.open(path, block_size=BLOCK) as file:
            file.seek(start)
            assert file.read(9 * BLOCK) == content[start:]


@on_the_gateway
def test_blocks_come_from_one_version(fs: ForebayFileSystem, folder: str, tmp_path: Path) -> None:
    path = f"{folder}/file"
    fs.pipe_file(path, b"1" * 3 * BLOCK)
    cached = fsspec.filesystem("blockcache", fs=fs, cache_storage=str(tmp_path))
    with cached.open(path, block_size=BLOCK) as file:
        assert file.read(1) == b"1"
        fs.pipe_file(path, b"2" * 3 * BLOCK)
        for _ in range(2):
            with pytest.raises(OSError) as refusal:
                file.read()
            assert refusal.value.errno == errno.ESTALE


@on_both_paths
def test_check_files_notices_a_change(fs: ForebayFileSystem, folder: str, tmp_path: Path) -> None:
    cached = fsspec.filesystem("filecache", fs=fs, cache_storage=str(tmp_path), check_files=True)
    for content in b"1", b"2", b"3", b"longer":
        fs.pipe_file(f"{folder}/file", content)
        with cached.open(f"{folder}/file") as file:
            assert file.read() == content
