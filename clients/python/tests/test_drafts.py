"""A file is published as a whole, or not at all."""

import errno
import os
import subprocess
import sys
from functools import partial
from pathlib import Path

import fsspec
import pandas as pd
import pytest
from servers import Bucket, mount, on_both_paths

from forebay import ForebayFileSystem


@on_both_paths
@pytest.mark.parametrize("by_url", [True, False])
@pytest.mark.parametrize("mode", ["wb", "w"])
@pytest.mark.parametrize("compression", [None, "gzip", "zip"])
def test_a_failed_block_changes_nothing(
    fs: ForebayFileSystem,
    folder: str,
    bucket: Bucket,
    by_url: bool,
    mode: str,
    compression: str | None,
) -> None:
    opener = partial(fsspec.open, **fs.storage_options) if by_url else fs.open
    content = b"text" if "b" in mode else "text"
    with opener(f"forebay://{folder}/old", mode, compression=compression) as file:
        file.write(content)
    for name in "old", "new":
        url = f"forebay://{folder}/{name}"
        with pytest.raises(ZeroDivisionError), opener(url, mode, compression=compression) as file:
            file.write(content * 100_000)
            raise ZeroDivisionError
    del file
    assert bucket.control(op="keys").count(f"{folder}/.".encode()) == 0
    assert fs.find(folder) == [f"{folder}/old"]
    assert bucket.get(f"{folder}/old") == fs.cat_file(f"{folder}/old")
    with fs.open(f"{folder}/old", compression=compression) as file:
        assert file.read(5) == b"text"


@on_both_paths
def test_a_failed_export_of_pandas_changes_nothing(fs: ForebayFileSystem, folder: str) -> None:
    url, frame = f"forebay://{folder}/file", pd.DataFrame({"a": ["1", "ü"]})
    fs.pipe_file(url, b"old")
    with pytest.raises(UnicodeEncodeError):
        frame.to_csv(url, encoding="ascii", storage_options=fs.storage_options)
    assert fs.cat_file(url) == b"old"


@on_both_paths
def test_an_unrelated_exception_discards_nothing(fs: ForebayFileSystem, folder: str) -> None:
    early = fs.open(f"{folder}/early", "wb")
    try:
        raise ZeroDivisionError
    except ZeroDivisionError:
        early.write(b"1")
        early.close()
        with fsspec.open(f"forebay://{folder}/late", "wb", **fs.storage_options) as late:
            late.write(b"2")
    assert fs.cat(f"{folder}/*") == {f"{folder}/early": b"1", f"{folder}/late": b"2"}


@on_both_paths
def test_a_failed_writer_leaves_the_file_of_another(fs: ForebayFileSystem, folder: str) -> None:
    with pytest.raises(ZeroDivisionError), fs.open(f"{folder}/file", "wb") as file:
        file.write(b"half")
        fs.pipe_file(f"{folder}/file", b"whole")
        raise ZeroDivisionError
    assert fs.cat_file(f"{folder}/file") == b"whole"


@pytest.mark.parametrize("write", ["through", "back"])
def test_a_full_quota_leaves_the_old_file(store: Bucket, tmp_path: Path, write: str) -> None:
    store.put("large", bytes(2 << 20))
    with mount(store, tmp_path / "out", write=write, quota="3MiB") as point:
        fs = ForebayFileSystem(root=tmp_path)
        fs.pipe_file("out/file", b"older")
        fs.pipe_file("out/file", b"old")
        with pytest.raises(OSError, match="quota"):
            fs.cp_file("out/large", "out/file")
        assert fs.cat_file("out/file", 0, 4) == b"old"
        assert not list(point.glob(".*"))


@pytest.mark.parametrize("can_rename", [True, False])
def test_an_overwrite_keeps_readers_links_and_attributes(
    fs: ForebayFileSystem,
    folder: str,
    root: Path,
    monkeypatch: pytest.MonkeyPatch,
    can_rename: bool,
) -> None:
    def too_large(*_: str) -> None:
        raise OSError(errno.EXDEV, "injected")

    if not can_rename:
        monkeypatch.setattr(os, "rename", too_large)
    local = root / folder / "file"
    local.write_bytes(b"old")
    local.chmod(0o660)
    os.setxattr(local, "user.colour", b"red")
    local.with_name("link").symlink_to("file")
    with fs.open(f"{folder}/file") as reader:
        with fs.open(f"{folder}/link", "w+b") as writer:
            writer.write(b"new")
            writer.seek(0)
            assert writer.read() == b"new"
            assert len(fs.ls(folder)) == 2
        assert reader.read() == b"old"
    assert local.read_bytes() == b"new"
    assert (local.stat().st_mode & 0o777, os.getxattr(local, "user.colour")) == (0o660, b"red")
    assert sorted(os.listdir(local.parent)) == ["file", "link"]


@pytest.mark.parametrize("mode", ["wb", "w"])
@pytest.mark.parametrize(
    "end", ["", "def f(): pass", "c = [file]; c.append(c); del c, file; gc.collect()"]
)
def test_a_file_that_is_never_closed_is_published(
    fs: ForebayFileSystem, folder: str, root: Path, mode: str, end: str
) -> None:
    fs.pipe_file(f"{folder}/file", b"old")
    script = f"""
import gc, forebay
file = forebay.ForebayFileSystem(root="{root}").open("{folder}/file", "{mode}")
file.write({mode[1:]}"new")
file.flush()
{end}
"""
    subprocess.run([sys.executable, "-c", script], check=True)
    assert fs.cat_file(f"{folder}/file") == b"new"
