"""Recursive deletes send the files of a directory in batches."""

import errno
import os
from unittest import mock

import fsspec
import pytest
from servers import gateway, mount, on_both_paths, use

from forebay import ForebayFileSystem
from forebay.gateway.client import Client
from forebay.mounted import MountedClaim


def store_files(bucket, directory, names):
    for name in names:
        bucket.put(f"{directory}/{name}", b"1")


def make_files(directory):
    directory.mkdir()
    for number in range(10):
        (directory / str(number)).touch()


@on_both_paths
def test_odd_names_are_deleted_and_neighbours_stay(fs, folder, bucket):
    names = ["<a>&amp;", " blanks ", "ü+%20", "a\rb", "a\nb", "a\x01b", "'\"", "below/file"]
    for name in [*(f"tree/{name}" for name in names), "tree2"]:
        fs.pipe_file(f"{folder}/{name}", b"1")
    fs.rm(f"{folder}/tree", recursive=True)
    assert fs.ls(folder, detail=False) == [f"{folder}/tree2"]
    assert f"{folder}/tree/".encode() not in bucket.control(op="keys")


def test_a_mount_takes_more_names_than_fit_into_one_attribute(store, tmp_path):
    store_files(store, "tree", [f"{number:0255}" for number in range(300)])
    store.put("kept/file", b"1")
    with mount(store, tmp_path / "out", write="through") as point:
        (point / "tree/link").symlink_to("../kept")
        with mock.patch("os.unlink", side_effect=AssertionError("deleted by itself")):
            ForebayFileSystem(root=tmp_path).rm("out/tree", recursive=True)
        assert not (point / "tree").exists()
    assert b"tree/" not in store.control(op="keys")
    assert store.get("kept/file") == b"1"


def test_a_gateway_gets_a_request_for_each_thousand_files(store, tmp_path, monkeypatch):
    store_files(store, "tree", range(1001))
    spy = mock.patch.object(Client, "request", autospec=True, side_effect=Client.request)
    with gateway(store, {"out": ""}, write="through") as served, spy as request:
        use(served, monkeypatch)
        ForebayFileSystem(root=tmp_path).rm("out/tree", recursive=True)
    methods = [call.args[1] for call in request.call_args_list]
    assert (methods.count("POST"), methods.count("DELETE")) == (2, 1)
    assert b"tree/" not in store.control(op="keys")


@on_both_paths
def test_a_read_only_claim_refuses(cold_claim):
    cold_claim({f"tree/{number}": b"1" for number in range(10)})
    with pytest.raises(OSError) as refusal:
        fsspec.filesystem("forebay").rm("data/tree", recursive=True)
    assert refusal.value.errno in (errno.EROFS, errno.EACCES)


def test_files_are_deleted_one_by_one_if_the_fuse_host_refuses(fs, folder, root):
    make_files(root / folder / "tree")
    with mock.patch("os.setxattr", side_effect=OSError(errno.EOPNOTSUPP, "")):
        fs.rm(f"{folder}/tree", recursive=True)
    assert fs.ls(folder) == []


def test_a_file_may_vanish_after_the_listing(fs, folder, root):
    make_files(root / folder / "tree")

    def refuse_after_a_removal(*_):
        os.unlink(root / folder / "tree/3")
        raise OSError(errno.EOPNOTSUPP, "")

    with mock.patch("os.setxattr", refuse_after_a_removal):
        fs.rm(f"{folder}/tree", recursive=True)
    assert fs.ls(folder) == []


def test_a_plain_directory_gets_no_attribute(tmp_path):
    make_files(tmp_path / "tree")
    with mock.patch("os.rmdir"):
        MountedClaim("plain", str(tmp_path), writable=False).remove("tree", None)
    assert os.listdir(tmp_path / "tree") == []
    assert "user.forebay.unlink" not in os.listxattr(tmp_path / "tree")
