"""A bucket, its mounts and its gateway. `root` is what /forebay is in a pod."""

import uuid
from contextlib import ExitStack

import fsspec
import pytest
from servers import gateway, mount, serve_bucket, use


@pytest.fixture(autouse=True)
def no_gateway_of_the_user(monkeypatch):
    monkeypatch.delenv("AWS_ENDPOINT_URL_S3", raising=False)


@pytest.fixture
def access():
    """How `fs` and `cold_claim` reach their claims. The marks of servers.py override it."""
    return "mount"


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
        mount(bucket, root / "out", "out", write="through"),
        mount(bucket, root / "other", "other", write="through"),
    ):
        yield root


@pytest.fixture(scope="session")
def served(bucket):
    """A gateway with the same claims as `root`, and a cache of its own."""
    with gateway(bucket, {"out": "out", "other": "other"}, write="through") as served:
        yield served


@pytest.fixture
def fs(access, request, monkeypatch, tmp_path):
    if access == "gateway":
        use(request.getfixturevalue("served"), monkeypatch)
    root = request.getfixturevalue("root") if access == "mount" else tmp_path / "no mounts"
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
def cold_claim(access, store, tmp_path, monkeypatch):
    """Stores files, and offers them read-only with an empty cache as the claim `data`.

    URLs find the claim without options, also in child processes. Returns the mount point, if any.
    """
    root = tmp_path / "claims"
    monkeypatch.setenv("FSSPEC_FOREBAY_ROOT", str(root))
    monkeypatch.setitem(fsspec.config.conf, "forebay", {"root": str(root)})

    def start(files):
        for name, content in files.items():
            store.put(name, content)
        if access == "mount":
            return servers.enter_context(mount(store, root / "data"))
        use(servers.enter_context(gateway(store, {"data": ""})), monkeypatch)
        return None

    with ExitStack() as servers:
        yield start
