"""Calls on many files take several at once."""

import subprocess
import sys
import threading
from unittest import mock

import fsspec
import pytest
from servers import on_both_paths

from forebay.mounted import MountedClaim


def in_pairs(owner, method):
    """Lets calls of a method go on only two at a time, so that a single one fails."""
    original, pair = getattr(owner, method), threading.Barrier(2, timeout=30)

    def call(*arguments, **options):
        pair.wait()
        return original(*arguments, **options)

    return mock.patch.object(owner, method, call)


@on_both_paths
def test_put_copy_and_get_take_files_at_once_and_count_them(fs, folder, tmp_path):
    for name in "ab":
        (tmp_path / name).write_text(name)
    progress = fsspec.Callback()
    with in_pairs(fs, "put_file"):
        fs.put([str(tmp_path / name) for name in "ab"], f"{folder}/put/", callback=progress)
    with in_pairs(fs, "cp_file"):
        fs.copy(f"{folder}/put/*", f"{folder}/copied/")
    with in_pairs(fs, "get_file"):
        fs.get(f"{folder}/copied/*", f"{tmp_path}/got/")
    assert [(tmp_path / "got" / name).read_text() for name in "ab"] == ["a", "b"]
    assert (progress.value, progress.size) == (2, 2)


def test_rm_takes_the_directories_of_a_level_at_once(fs, folder):
    for name in "a/below/file", "b/below/file":
        fs.pipe_file(f"{folder}/tree/{name}", b"1")
    pair, original = threading.Barrier(2, timeout=30), MountedClaim.rmdir

    def rmdir(claim, path):
        if path.endswith("/below"):
            pair.wait()
        original(claim, path)

    with mock.patch.object(MountedClaim, "rmdir", rmdir):
        fs.rm(f"{folder}/tree", recursive=True)
    assert fs.ls(folder) == []


def test_copies_that_share_a_name_keep_their_order(fs, folder):
    names = [f"{folder}/{number}" for number in range(8)]
    fs.pipe_file(names[0], b"first")
    fs.copy(names[:-1], names[1:])
    assert fs.cat_file(names[-1]) == b"first"


def test_a_failure_of_one_file_fails_the_call(fs, folder):
    fs.pipe_file(f"{folder}/a", b"1")
    with pytest.raises(FileNotFoundError):
        fs.copy([f"{folder}/a", f"{folder}/missing"], [f"{folder}/b", f"{folder}/c"])


def test_a_program_can_put_files_while_it_exits(fs, folder, root, tmp_path):
    for name in "ab":
        (tmp_path / name).write_text(name)
    put = f"fsspec.filesystem('forebay', root={str(root)!r}).put, '{tmp_path}/*', '{folder}/'"
    program = f"import atexit, fsspec; atexit.register({put})"
    subprocess.run([sys.executable, "-c", program], check=True)
    assert fs.ls(folder, detail=False) == [f"{folder}/a", f"{folder}/b"]
