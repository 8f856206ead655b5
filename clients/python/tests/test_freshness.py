"""Changes of other nodes show without a delay."""

import errno
import os

import fsspec
import pytest
from servers import serve_bucket, two_nodes


@pytest.fixture
def on_catch_up(monkeypatch):
    """Replaces `user.forebay.current` by a function, such as a change that arrives only then."""

    def replace(action):
        def getxattr(_, name):
            assert name == "user.forebay.current"
            action()

        monkeypatch.setattr(os, "getxattr", getxattr)

    return replace


@pytest.mark.parametrize(
    "sees",
    [
        lambda fs, folder: fs.ls(folder, detail=False) == [f"{folder}/late"],
        lambda fs, folder: fs.exists(f"{folder}/late"),
        lambda fs, folder: fs.cat_file(f"{folder}/late") == b"1",
        lambda fs, folder: fs.read_text(f"{folder}/late") == "1",
    ],
    ids=["ls", "exists", "cat", "open"],
)
def test_listings_and_misses_catch_up(fs, root, folder, on_catch_up, sees):
    on_catch_up(lambda: (root / folder / "late").write_bytes(b"1"))
    assert sees(fs, folder)


def test_hits_and_read_only_claims_catch_up_only_on_request(fs, folder, cold_claim, on_catch_up):
    fs.pipe_file(f"{folder}/file", b"1")
    cold_claim({"file": b"1"})
    read_only, calls = fsspec.filesystem("forebay", skip_instance_cache=True), []
    on_catch_up(lambda: calls.append(1))
    assert fs.cat_file(f"{folder}/file") == b"1"
    assert "data/file" in read_only.ls("data", detail=False)
    assert not read_only.exists("data/missing")
    assert len(calls) == 0
    read_only.invalidate_cache("forebay://data/file")
    assert len(calls) == 1
    fs.invalidate_cache()
    assert len(calls) == 3


def test_a_failure_to_catch_up_is_raised(fs, folder, on_catch_up):
    def fail():
        raise OSError(errno.EAGAIN, "injected")

    on_catch_up(fail)
    with pytest.raises(OSError, match="injected"):
        fs.ls(folder)


def test_another_node_sees_each_change_at_once():
    with serve_bucket() as bucket, two_nodes(bucket) as at:
        writer, reader = (fsspec.filesystem("forebay", mounts={"c": point}) for point in at)
        for turn in range(20):
            name = f"c/{turn:02}"
            assert not reader.exists(name)
            writer.pipe_file(name, b"old", mode="create")
            if turn % 2:
                assert name in reader.ls("c", detail=False)
            assert reader.cat_file(name) == b"old"
            with pytest.raises(FileExistsError):
                reader.pipe_file(name, b"", mode="create")
            writer.pipe_file(name, b"newer")
            reader.invalidate_cache("c")
            assert reader.cat_file(name) == b"newer"
