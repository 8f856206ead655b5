"""`forebay.ahead` on real mounts."""

import pytest

import forebay


def test_hinted_files_are_fetched_once_and_no_others(cold_claim, store):
    # Long names, so that the hints need several requests.
    files = {f"{n % 7}/{n:0200}": bytes([n]) * 1000 for n in range(200)}
    point = cold_claim(files)
    hinted = list(files)[::2]
    assert forebay.ahead(point / name for name in hinted) == 100
    assert store.downloads(100) == sorted(hinted)
    # Backwards, or the mount would load the next files by itself.
    for name in sorted(hinted, reverse=True):
        assert (point / name).read_bytes() == files[name]
    assert store.downloads(100) == sorted(hinted)


def test_urls_relative_paths_and_links_lead_to_the_mount(cold_claim, store, tmp_path, monkeypatch):
    names = ["link", "option", "relative", "url"]
    point = cold_claim({f"d/{name}": b"1" for name in names})
    (tmp_path / "elsewhere").symlink_to(point / "d/link")
    monkeypatch.chdir(tmp_path)
    paths = ["elsewhere", "claims/data/d/relative", "forebay://data/d/url", "forebay://c/option"]
    assert forebay.ahead(paths, storage_options={"mounts": {"c": point / "d"}}) == 4
    assert store.downloads(4) == [f"d/{name}" for name in names]


def test_one_call_serves_several_mounts(cold_claim, store, root):
    point = cold_claim({"a": b"1", "b": b"2"})
    assert forebay.ahead([point / "a", root / "out/missing", point / "b"]) == 3
    assert store.downloads(2) == ["a", "b"]


def test_paths_that_name_no_file_of_a_mount_are_ignored(root, tmp_path):
    out = root / "out"
    assert forebay.ahead([]) == 0
    assert forebay.ahead([tmp_path / "file", out, f"{out}-beside/file", out / "a\0b"]) == 0
    assert forebay.ahead([out / ("n" * 8192)]) == 0
    assert forebay.ahead([out / ("n" * 8191), out / "missing"]) == 2


def test_wrong_arguments_are_refused(root):
    options = {"root": root}
    with pytest.raises(TypeError, match="list of paths"):
        forebay.ahead("/data/file")
    with pytest.raises(forebay.NotMountedError):
        forebay.ahead(["forebay://missing/file"], storage_options=options)
    with pytest.raises(PermissionError):
        forebay.ahead(["forebay://out/../other/file"], storage_options=options)
