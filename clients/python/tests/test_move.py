"""A move by copying deletes only what it has copied."""

from contextlib import suppress
from pathlib import Path

import pytest
from servers import gateway, on_both_paths, use

from forebay import ForebayFileSystem


def fill(fs: ForebayFileSystem, folder: str, *names: str) -> None:
    for name in names:
        fs.pipe_file(f"{folder}/{name}", name.encode())


def tree(fs: ForebayFileSystem, folder: str) -> dict[str, str]:
    return {name[len(folder) + 1 :]: fs.cat_file(name).decode() for name in fs.find(folder)}


@on_both_paths
def test_lists_move_whole_directories_and_literal_names(fs: ForebayFileSystem, folder: str) -> None:
    fill(fs, folder, "a/sub/1", "b[1]", "b1")
    fs.mkdir(f"{folder}/a/empty")
    fs.mv([f"{folder}/a", f"{folder}/b[1]"], [f"{folder}/x", f"{folder}/y"], recursive=True)
    assert tree(fs, folder) == {"x/sub/1": "a/sub/1", "y": "b[1]", "b1": "b1"}
    assert fs.isdir(f"{folder}/x/empty") and not fs.exists(f"{folder}/a")


@on_both_paths
def test_a_pattern_leaves_what_is_below_maxdepth(fs: ForebayFileSystem, folder: str) -> None:
    fill(fs, folder, "a/1", "a/sub/2")
    fs.mv(f"{folder}/a/*", f"{folder}/x/", recursive=True, maxdepth=1)
    assert tree(fs, folder) == {"x/1": "a/1", "a/sub/2": "a/sub/2"}


@on_both_paths
def test_rm_counts_the_levels_of_a_pattern_like_mv(fs: ForebayFileSystem, folder: str) -> None:
    fill(fs, folder, "a/1")
    with suppress(OSError):
        fs.rm(f"{folder}/*", recursive=True, maxdepth=1)
    assert tree(fs, folder) == {"a/1": "a/1"}
    fs.rm(f"{folder}/*", recursive=True, maxdepth=2)
    assert tree(fs, folder) == {}


@on_both_paths
def test_each_file_needs_its_own_target(fs: ForebayFileSystem, folder: str) -> None:
    fill(fs, folder, "a/1", "b/1")
    sources = [f"{folder}/a/1", f"{folder}/b/1"]
    for target in f"{folder}/x/", [f"{folder}/x"] * 2, [f"{folder}/x"], f"{folder}/b/":
        with pytest.raises((OSError, ValueError), match="target"):
            fs.mv(sources, target)
        assert tree(fs, folder) == {"a/1": "a/1", "b/1": "b/1"}


@on_both_paths
@pytest.mark.parametrize("name", ["a/1", "a/2"])
def test_a_file_that_is_written_meanwhile_stays(
    fs: ForebayFileSystem, folder: str, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    fill(fs, folder, "a/1")
    copy = fs.cp_file

    def copy_and_write(source: str, target: str) -> None:
        copy(source, target)
        if source.endswith("/1"):
            fs.pipe_file(f"{folder}/{name}", b"new")

    monkeypatch.setattr(fs, "cp_file", copy_and_write)
    with pytest.raises(OSError):
        fs.mv(f"{folder}/a/", f"{folder}/x", recursive=True)
    assert tree(fs, folder) == {"x/1": "a/1", name: "new"}


def test_no_file_is_deleted_through_a_link(fs: ForebayFileSystem, folder: str, root: Path) -> None:
    fill(fs, folder, "a/1")
    (root / folder / "link").symlink_to("a")
    fs.mv([f"{folder}/link"], [f"{folder}/x"], recursive=True)
    assert tree(fs, folder) == {"a/1": "a/1", "x/1": "a/1"}


def test_a_move_to_another_name_of_the_file_is_refused(bucket, root, folder, monkeypatch):
    with gateway(bucket, {"twin": "out"}, write="through", sync="always") as served:
        use(served, monkeypatch)
        fs = ForebayFileSystem(root=str(root), skip_instance_cache=True)
        fill(fs, folder, "a")
        with pytest.raises(OSError, match="another name"):
            fs.mv(f"twin/{folder.removeprefix('out/')}/a", f"{folder}/a")
        assert fs.ls(folder, detail=False) == [f"{folder}/a"]
