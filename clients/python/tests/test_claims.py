"""Where claims are found, and that paths stay inside them."""

import fsspec
import pytest
from servers import on_both_paths

from forebay import NotMountedError


def test_the_top_level_lists_the_mounted_claims(root, tmp_path):
    (root / "not-mounted").mkdir()
    fs = fsspec.filesystem("forebay", root=root, mounts={"alias": root / "out", "no": tmp_path})
    assert fs.ls("forebay://", detail=False) == ["alias", "other", "out"]
    assert {entry["type"] for entry in fs.ls("")} == {"directory"}


def test_a_claim_can_be_any_directory_of_a_mount(fs, root, folder, tmp_path):
    fs.pipe_file(f"{folder}/file", b"1")
    (tmp_path / "link").symlink_to(root / folder)
    with fsspec.open("forebay://events/file", mounts={"events": tmp_path / "link"}) as file:
        assert file.read() == b"1"
    with pytest.raises(NotMountedError):
        fsspec.filesystem("forebay", root=root / folder).ls("missing")


@pytest.mark.parametrize("call", ["ls", "cat", "exists", "isfile", "glob", "find", "touch"])
def test_a_claim_without_a_mount_says_what_to_do(tmp_path, call):
    # Files in such a directory would end up on the disk of the container.
    (tmp_path / "events").mkdir()
    with pytest.raises(NotMountedError) as refusal:
        getattr(fsspec.filesystem("forebay", root=tmp_path), call)("forebay://events/*")
    assert str(refusal.value) == (
        f"claim 'events' is not mounted at {tmp_path}/events: mount it there, name its mount"
        " point with the storage option mounts={'events': DIRECTORY}, or set AWS_ENDPOINT_URL_S3"
        " to a gateway"
    )
    assert list((tmp_path / "events").iterdir()) == []


def test_the_default_place_is_below_forebay():
    with pytest.raises(NotMountedError, match=" at /forebay/no-such-claim: "):
        fsspec.filesystem("forebay").ls("no-such-claim")


CALLS = {
    "cat": lambda fs, path, inside: fs.cat_file(path),
    "open": lambda fs, path, inside: fs.open(path),
    "info": lambda fs, path, inside: fs.info(path),
    "ls": lambda fs, path, inside: fs.ls(path),
    "write": lambda fs, path, inside: fs.pipe_file(path, b"changed"),
    "create": lambda fs, path, inside: fs.pipe_file(f"{path}-new/file", b""),
    "mkdir": lambda fs, path, inside: fs.makedirs(f"{path}-new"),
    "rm": lambda fs, path, inside: fs.rm(path),
    "copy from": lambda fs, path, inside: fs.cp_file(path, inside),
    "copy to": lambda fs, path, inside: fs.cp_file(inside, path),
    "move from": lambda fs, path, inside: fs.mv(path, inside),
    "move to": lambda fs, path, inside: fs.mv(inside, path),
}


@pytest.mark.parametrize("call", CALLS)
def test_no_path_leaves_its_claim(fs, root, folder, call):
    outside = f"other/{folder}"
    fs.pipe({f"{outside}/file": b"theirs", f"{folder}/file": b"ours"})
    (root / folder / "absolute").symlink_to(root / outside)
    (root / folder / "relative").symlink_to(f"../../{outside}")
    ways = [f"out/../{outside}", f"./{outside}", f"../{root.name}/{outside}"]
    for way in [*ways, f"{folder}/absolute", f"{folder}//./relative"]:
        with pytest.raises(PermissionError):
            CALLS[call](fs, f"forebay://{way}/file", f"{folder}/file")
    assert fs.ls(outside, detail=False) == [f"{outside}/file"]
    assert fs.cat_file(f"{outside}/file") == b"theirs"
    assert fs.cat_file(f"{folder}/file") == b"ours"


@on_both_paths
@pytest.mark.parametrize("call", CALLS)
def test_dots_are_refused(fs, folder, call):
    fs.pipe_file(f"{folder}/file", b"ours")
    with pytest.raises(PermissionError, match="not allowed"):
        CALLS[call](fs, f"{folder}/../../{folder}/file", f"{folder}/file")


def test_a_link_out_of_the_claim_can_only_be_listed_and_removed(fs, root, folder, tmp_path):
    (tmp_path / "file").write_bytes(b"theirs")
    for name, target in {"file": "file", "dangling": "new", "directory": "."}.items():
        (root / folder / name).symlink_to(tmp_path / target)
        for mode in ("rb", "wb"):
            with pytest.raises(PermissionError):
                fs.open(f"{folder}/{name}", mode)
    assert [entry["type"] for entry in fs.ls(folder)] == ["other"] * 3
    fs.rm(folder, recursive=True)
    assert not fs.exists(folder)
    assert [file.read_bytes() for file in tmp_path.iterdir()] == [b"theirs"]


def test_links_inside_the_claim_are_followed_but_not_by_walks(fs, root, folder):
    fs.pipe_file(f"{folder}/file", b"123")
    (root / folder / "latest").symlink_to("file")
    (root / folder / "loop").symlink_to(".")
    assert fs.cat_file(f"{folder}/loop/latest") == b"123"
    found = fs.find(folder, detail=True).values()
    assert [(one["type"], one["size"]) for one in found] == [("file", 3), ("file", 3), ("other", 0)]
    fs.rm(f"{folder}/loop", recursive=True)
    assert fs.ls(folder, detail=False) == [f"{folder}/file", f"{folder}/latest"]


@pytest.mark.parametrize("path", ["forebay://", "forebay://out/", "out/.", "ou*"])
@on_both_paths
def test_a_whole_claim_is_neither_removed_nor_moved(fs, folder, path):
    with pytest.raises(PermissionError, match="whole claim"):
        fs.rm(path, recursive=True)
    with pytest.raises(PermissionError, match="whole claim"):
        fs.mv(path, "other/moved", recursive=True)
    assert fs.exists(folder)
