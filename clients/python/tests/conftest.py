"""A bucket and its mounts. `root` is what /forebay is in a pod."""

import uuid
from contextlib import ExitStack

import fsspec
import pytest
from servers import mount, serve_bucket


@pytest.fixture(scope="session")
def bucket():
    """The bucket of the writable claims."""
    with serve_bucket() as bucket:
        yield bucket


@pytest.fixture(scope="session")
def root(bucket, tmp_path_factory):
    """Has the writable claims `out` and `other`, whose keys start with their names."""
    # The blank is escaped in the mount table.
    root = tmp_path_factory.mktemp("the claims")
    with (
        mount(bucket, root / "out", tmp_path_factory.mktemp("data"), "out", write="through"),
        mount(bucket, root / "other", tmp_path_factory.mktemp("data"), "other", write="through"),
    ):
        yield root


@pytest.fixture
def fs(root):
    return fsspec.filesystem("forebay", root=str(root), skip_instance_cache=True)


@pytest.fixture
def folder(fs):
    """An empty directory of the claim `out`."""
    name = f"out/{uuid.uuid4().hex}"
    fs.mkdir(name)
    return name


@pytest.fixture
def store():
    """The bucket of `cold_claim`, which gets no requests from other tests."""
    with serve_bucket() as bucket:
        yield bucket


@pytest.fixture
def cold_claim(store, tmp_path, monkeypatch):
    """Stores files, and mounts them read-only with an empty cache as the claim `data`.

    URLs find the claim without options, also in child processes. Returns the mount point.
    """
    root = tmp_path / "claims"
    monkeypatch.setenv("FSSPEC_FOREBAY_ROOT", str(root))
    monkeypatch.setitem(fsspec.config.conf, "forebay", {"root": str(root)})

    def start(files):
        for name, content in files.items():
            store.put(name, content)
        return mounts.enter_context(mount(store, root / "data", tmp_path / "cache"))

    with ExitStack() as mounts:
        yield start
