"""Listing, reading and writing, beyond what fsspec's own tests cover."""

import errno
import itertools
import os
import pickle
import threading
from concurrent.futures import ThreadPoolExecutor

import fsspec
import pytest
from servers import on_both_paths


@on_both_paths
def test_python_threads_share_the_position_of_a_file(fs, folder):
    fs.pipe_file(f"{folder}/file", b"0123\n56789")
    with fs.open(f"{folder}/file") as file, ThreadPoolExecutor(1) as other:
        file.seek(7)
        other.submit(file.seek, 1).result()
        assert file.read(2) == b"12"
        file.seek(0)
        assert file.readline() + other.submit(file.read, 2).result() == b"0123\n56"


@on_both_paths
def test_a_listing_has_sorted_names_with_types_and_sizes(fs, folder):
    fs.pipe({f"{folder}/b ü#?%+&.txt": b"123", f"{folder}/a/c": b""})
    listing = fs.ls(f"forebay://{folder}/")
    assert [(entry["name"], entry["type"], entry["size"]) for entry in listing] == [
        (f"{folder}/a", "directory", 0),
        (f"{folder}/b ü#?%+&.txt", "file", 3),
    ]
    assert listing == [fs.info(name) for name in fs.ls(folder, detail=False)]
    assert fs.ls(listing[1]["name"]) == listing[1:]
    assert fs.modified(listing[1]["name"]).timestamp() == pytest.approx(listing[1]["mtime"], abs=1)


@pytest.mark.parametrize("name", ["missing", "missing/below", "file/below"])
@on_both_paths
def test_a_missing_name_is_not_found(fs, folder, name):
    fs.touch(f"{folder}/file")
    path = f"{folder}/{name}"
    assert not fs.exists(path)
    assert fs.find(path) == []
    for call in (fs.info, fs.ls):
        with pytest.raises(FileNotFoundError):
            call(path)


def test_a_failure_does_not_look_like_missing_files(fs, folder, monkeypatch):
    fs.touch(f"{folder}/broken/file")

    def failing(real):
        def call(path):
            if path.endswith("/broken"):
                raise OSError(errno.EIO, "injected")
            return real(path)

        return call

    with monkeypatch.context() as patch:
        patch.setattr(os, "listdir", failing(os.listdir))
        with pytest.raises(OSError, match="injected"):
            fs.find(folder)
    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", failing(os.stat))
        for call in (fs.exists, fs.isfile, fs.isdir):
            with pytest.raises(OSError, match="injected"):
                call(f"{folder}/broken")


@on_both_paths
def test_ranges_are_slices(fs, folder):
    path, content = f"{folder}/file", bytes(range(100))
    fs.pipe_file(path, content)
    bounds = [None, -1000, -100, -7, 0, 7, 99, 100, 1 << 50]
    for start, end in itertools.product(bounds, bounds):
        assert fs.cat_file(path, start, end) == content[start:end], (start, end)
    assert fs.read_block(path, 90, 50) == content[90:]
    with fs.open(path) as file:
        file.seek(-3, os.SEEK_END)
        assert (file.size, file.read()) == (100, content[-3:])


def test_the_bucket_has_what_was_written(fs, folder, bucket):
    path = f"{folder}/new/parents/file"
    with fs.open(path, "w") as file:
        file.write("one\n")
    assert bucket.get(path) == b"one\n"
    with fs.open(path, "ab") as file:
        file.write(b"two\n")
    with fs.open(path, "r+b") as file:
        file.write(b"O")
    fs.touch(path, truncate=False)
    assert bucket.get(path) == b"One\ntwo\n"
    fs.touch(path)
    assert bucket.get(path) == b""


@on_both_paths
def test_put_reports_its_progress(fs, folder, tmp_path, bucket):
    content = os.urandom(fs.blocksize + 1)
    (tmp_path / "file").write_bytes(content)
    progress = fsspec.Callback()
    fs.put_file(tmp_path / "file", f"{folder}/file", callback=progress)
    assert progress.size == progress.value == len(content)
    assert bucket.get(f"{folder}/file") == content
    with pytest.raises(FileExistsError):
        fs.put_file(tmp_path / "file", f"{folder}/file", mode="create")


@on_both_paths
def test_one_of_many_writers_creates_a_name(fs, folder, bucket):
    path, start = f"{folder}/log/0.json", threading.Barrier(8)

    def create(writer):
        start.wait()
        try:
            fs.pipe_file(path, bytes([writer]), mode="create")
        except FileExistsError:
            return b""
        return bytes([writer])

    with ThreadPoolExecutor(8) as pool:
        winners = b"".join(pool.map(create, range(8)))
    assert len(winners) == 1
    assert bucket.get(path) == winners


def test_a_read_only_claim_refuses_writes(cold_claim):
    cold_claim({"file": b"1"})
    with pytest.raises(OSError) as refusal:
        fsspec.filesystem("forebay").pipe_file("data/file", b"2")
    assert refusal.value.errno == errno.EROFS


@on_both_paths
def test_a_transaction_is_refused_before_it_writes(fs, folder):
    with pytest.raises(NotImplementedError, match="transaction"), fs.transaction:
        fs.pipe_file(f"{folder}/file", b"1")
    assert fs.ls(folder) == []


@on_both_paths
def test_mkdir_creates_parents_unless_told_not_to(fs, folder):
    with pytest.raises(FileNotFoundError):
        fs.mkdir(f"{folder}/a/b", create_parents=False)
    fs.mkdir(f"{folder}/a/b")
    with pytest.raises(FileExistsError):
        fs.mkdir(f"{folder}/a/b")


def test_a_move_inside_a_claim_is_a_rename(fs, folder, root, bucket):
    fs.pipe_file(f"{folder}/a/file", b"1")
    inode = (root / folder / "a/file").stat().st_ino
    fs.mv(f"{folder}/a", f"{folder}/b/c", recursive=True)
    fs.mv(f"{folder}/b/c/file", f"{folder}/b")
    fs.mv(f"{folder}/b/file", f"{folder}/d/")
    fs.mv(f"{folder}/d", f"forebay://{folder}/d", recursive=True)
    assert fs.find(folder) == [f"{folder}/d/file"]
    assert (root / folder / "d/file").stat().st_ino == inode
    assert bucket.get(f"{folder}/d/file") == b"1"


@on_both_paths
def test_patterns_and_other_claims_are_moved_by_copying(fs, folder, bucket):
    fs.pipe({f"{folder}/a/1.csv": b"1", f"{folder}/a/2.txt": b"2"})
    fs.mv(f"{folder}/a/*.csv", f"{folder}/b/")
    fs.mv(f"{folder}/a", f"other/{folder}", recursive=True)
    assert fs.find(folder) == [f"{folder}/b/1.csv"]
    assert bucket.get(f"other/{folder}/2.txt") == b"2"


@on_both_paths
def test_no_move_deletes_its_own_result(fs, folder):
    file = f"{folder}/a/file"
    fs.pipe_file(file, b"1")
    fs.mv(file, f"{folder}/a")
    fs.mv(f"{folder}/a", f"{folder}/a", recursive=True)
    for source, target in ("a", "a/b"), ("a/", "a/b"), ("*", "a/b/"), ("a/*", "a/"):
        with pytest.raises(OSError):
            fs.mv(f"{folder}/{source}", f"{folder}/{target}", recursive=True)
    assert fs.cat(folder + "/a/file") == b"1"
    fs.mv(f"{folder}/a/*", f"{folder}/a/new/", recursive=True)
    assert fs.find(folder) == [f"{folder}/a/new/file"]


@on_both_paths
def test_directories_are_removed_with_all_their_markers(fs, folder, bucket):
    for pattern in "a", "**":
        fs.mkdir(f"{folder}/a/b/empty")
        fs.mkdir(f"{folder}/a/c")
        fs.pipe({f"{folder}/a/c/file": b"1", f"{folder}/a/d/e/file": b"2"})
        fs.rm(f"{folder}/{pattern}", recursive=True)
        assert not fs.exists(f"{folder}/a")
        assert f"{folder}/a".encode() not in bucket.control(op="keys")


@on_both_paths
def test_files_and_directories_are_not_taken_for_each_other(fs, folder):
    fs.pipe_file(f"{folder}/a/file", b"1")
    fs.touch(f"{folder}/a/file", truncate=False)
    with pytest.raises(IsADirectoryError):
        fs.rm_file(f"{folder}/a")
    with pytest.raises(NotADirectoryError):
        fs.rmdir(f"{folder}/a/file")
    with pytest.raises(FileExistsError):
        fs.makedirs(f"{folder}/a/file", exist_ok=True)
    with pytest.raises(FileNotFoundError):
        fs.rm(f"{folder}/missing")
    assert fs.cat_file(f"{folder}/a/file") == b"1"


@on_both_paths
def test_what_is_deeper_than_asked_is_not_deleted(fs, folder):
    deep = f"{folder}/a/b/c/file"
    fs.touch(deep)
    for call in (
        lambda: fs.rm(f"{folder}/a"),
        lambda: fs.rm(f"{folder}/a", recursive=True, maxdepth=2),
        lambda: fs.mv(f"{folder}/a", f"{folder}/z", recursive=True, maxdepth=1),
    ):
        with pytest.raises(OSError) as refusal:
            call()
        assert refusal.value.errno == errno.ENOTEMPTY
        assert fs.exists(deep)
    fs.rm(f"{folder}/a", recursive=True, maxdepth=3)
    assert fs.find(folder) == []


@on_both_paths
def test_a_pickled_file_system_keeps_its_options(fs, folder):
    fs.pipe_file(f"{folder}/file", b"1")
    assert pickle.loads(pickle.dumps(fs)).cat(f"{folder}/file") == b"1"
