"""What is particular to claims without a mount."""

import errno
import multiprocessing
import os
import subprocess
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import fsspec
import pytest
from pytest import MonkeyPatch
from servers import Bucket, on_the_gateway, serve_bucket, two_gateways, use
from testbed import Gateway, Service

import forebay
from forebay import ForebayFileSystem, NotMountedError
from forebay.gateway import client
from forebay.gateway.writer import PART

ColdClaim = Callable[[dict[str, bytes]], None]


def new_fs(root: Path) -> ForebayFileSystem:
    return ForebayFileSystem(root=root, skip_instance_cache=True)


def test_a_mount_is_preferred_and_files_move_between_both(
    root: Path, served: Gateway, bucket: Bucket, monkeypatch: MonkeyPatch, tmp_path: Path
) -> None:
    use(served, monkeypatch)
    mounts = {"out": root / "out", "alias": root / "other"}
    fs = ForebayFileSystem(root=tmp_path, mounts=mounts)
    assert fs.ls("", detail=False) == ["alias", "lake", "other", "out"]
    with fs.open("out/between", "ab") as file:
        file.write(b"1")
    fs.mv("out/between", "other/between")
    assert bucket.get("other/between") == b"1"
    fs.mv("other/between", "out/back")
    assert (root / "out/back").read_bytes() == b"1"
    assert not fs.exists("out/between") and not fs.exists("other/between")


def test_wrong_settings_are_named(
    served: Gateway, monkeypatch: MonkeyPatch, tmp_path: Path
) -> None:
    use(served, monkeypatch)
    with pytest.raises(NotMountedError, match=r"not mounted at .*, and the gateway .* no bucket"):
        new_fs(tmp_path).exists("missing/file")
    for service, kind, text in [
        (replace(served, secret="wrong"), PermissionError, "SignatureDoesNotMatch"),
        (replace(served, secret=""), PermissionError, "set AWS_ACCESS_KEY_ID and"),
        (replace(served, endpoint="127.0.0.1"), ValueError, "AWS_ENDPOINT_URL_S3 is"),
    ]:
        use(service, monkeypatch)
        with pytest.raises(kind, match=text):
            new_fs(tmp_path).exists("out/file")


@on_the_gateway
@pytest.mark.parametrize("size", [1, PART + 1])
def test_a_read_only_claim_refuses_writes(cold_claim: ColdClaim, size: int) -> None:
    cold_claim({"file": b"1"})
    with pytest.raises(PermissionError):
        fsspec.filesystem("forebay").pipe_file("data/file", bytes(size))


@on_the_gateway
def test_only_a_mount_changes_a_part_of_a_file(fs: ForebayFileSystem, folder: str) -> None:
    for mode in "ab", "r+b":
        with pytest.raises(OSError, match="needs a mount"):
            fs.open(f"{folder}/file", mode)


@on_the_gateway
@pytest.mark.parametrize("new", [b"2" * (1 << 20), b"short", None], ids=["same", "short", "gone"])
def test_a_reader_never_mixes_versions(
    fs: ForebayFileSystem, folder: str, new: bytes | None
) -> None:
    path = f"{folder}/file"
    fs.pipe_file(path, b"1" * (1 << 20))
    with fs.open(path) as file:
        assert file.read(1) == b"1"
        if new:
            fs.pipe_file(path, new)
        else:
            fs.rm(path)
        with pytest.raises(OSError) as refusal:
            file.read()
    assert refusal.value.errno == errno.ESTALE


@on_the_gateway
@pytest.mark.parametrize(("size", "parts"), [(0, 0), (PART, 0), (2 * PART, 2), (2 * PART + 1, 3)])
def test_large_files_are_written_in_parts(
    fs: ForebayFileSystem, folder: str, bucket: Bucket, size: int, parts: int
) -> None:
    path, content = f"{folder}/file", os.urandom(size)
    with fs.open(path, "wb") as file:
        file.write(content[:7])
        file.write(content[7:])
        assert file.tell() == size
    assert bucket.get(path) == content
    if parts:
        assert sum(path in one and "partNumber" in one for one in bucket.requests()) == parts
    with fs.open(path) as file:
        assert file.read(300_000) + file.read() == content


@on_the_gateway
@pytest.mark.parametrize("size", [1, PART + 1])
def test_a_write_that_fails_or_loses_stores_nothing(
    fs: ForebayFileSystem, folder: str, bucket: Bucket, size: int
) -> None:
    path = f"{folder}/file"
    with pytest.raises(ZeroDivisionError), fs.open(path, "wb") as file:
        file.write(bytes(size))
        raise ZeroDivisionError
    assert not fs.exists(path)
    with pytest.raises(FileExistsError), fs.open(path, "xb") as file:
        file.write(bytes(size))
        fs.pipe_file(path, b"first")
    assert bucket.get(path) == b"first"
    assert path.encode() not in bucket.control(op="uploads")


@on_the_gateway
def test_long_listings_and_many_hints_take_several_requests(
    cold_claim: ColdClaim, store: Bucket
) -> None:
    store.control(op="many", prefix="d/", n=2100, size=1)
    cold_claim({})
    names = fsspec.filesystem("forebay").ls("data/d", detail=False)
    assert names == [f"data/d/{n:07}" for n in range(2100)]
    # A worker queues only so many files, so most of these hints are for missing ones.
    hinted = [name if n % 50 == 0 else f"{name}-missing" for n, name in enumerate(names)]
    assert forebay.ahead(f"forebay://{name}" for name in hinted) == 2100
    assert store.downloads(42) == [name.removeprefix("data/") for name in names[::50]]


@on_the_gateway
def test_hinted_files_are_fetched_once_and_no_others(cold_claim: ColdClaim, store: Bucket) -> None:
    odd = "a/ü +%\n"
    cold_claim({odd: b"1", "b": b"2", "c": b"3"})
    ignored = ["", "a\0b", "n" * 1025]
    assert forebay.ahead(f"forebay://data/{name}" for name in [*ignored, odd, "./b"]) == 2
    fetched = store.downloads(2)
    assert fetched == ["a/%C3%BC%20%2B%25%0A", "b"]
    assert fsspec.filesystem("forebay").cat_file(f"data/{odd}") == b"1"
    assert store.downloads() == fetched


@on_the_gateway
def test_reading_a_hinted_file_needs_no_request(cold_claim: ColdClaim, store: Bucket) -> None:
    cold_claim({"a": b"1"})
    assert forebay.ahead(["forebay://data/a"]) == 1
    requests = store.requests(1)
    assert fsspec.filesystem("forebay").cat_file("data/a") == b"1"
    assert store.requests() == requests


@on_the_gateway
def test_threads_and_forked_children_get_their_own_responses(
    fs: ForebayFileSystem, folder: str
) -> None:
    fs.pipe({f"{folder}/{n}": bytes([n]) * 1000 for n in range(6)})

    def read(n: int) -> None:
        for _ in range(200):
            assert fs.cat_file(f"{folder}/{n}") == bytes([n]) * 1000

    children = [multiprocessing.get_context("fork").Process(target=read, args=[n]) for n in (0, 1)]
    for child in children:
        child.start()
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(read, range(2, 6)))
    for child in children:
        child.join()
    assert [child.exitcode for child in children] == [0, 0]


def test_https_needs_a_trusted_certificate(monkeypatch: MonkeyPatch, tmp_path: Path) -> None:
    request = "openssl req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out tls.crt -subj /CN=s3"
    request += " -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(request.split(), cwd=tmp_path, check=True, capture_output=True)
    with serve_bucket() as bucket, two_gateways(bucket, "out", https=str(tmp_path)) as gateways:
        use(gateways[0], monkeypatch)
        monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)
        with pytest.raises(OSError, match="CERTIFICATE_VERIFY_FAILED"):
            new_fs(tmp_path).ls("out")
        monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "tls.crt"))
        writer = new_fs(tmp_path)
        writer.pipe_file("out/file", b"1")
        use(gateways[1], monkeypatch)
        assert new_fs(tmp_path).cat_file("out/file") == b"1"


class Scripted(ThreadingHTTPServer):
    """Answers with the given bytes, and closes each connection without saying so."""

    request_queue_size = 32

    def __init__(self) -> None:
        self.responses = [response(200, "<LocationConstraint/>")]
        self.requests: list[tuple[str, str]] = []
        self.together = threading.Barrier(1)
        super().__init__(("127.0.0.1", 0), ScriptedHandler)


class ScriptedHandler(BaseHTTPRequestHandler):
    server: Scripted

    def handle(self) -> None:
        self.raw_requestline = self.rfile.readline()
        self.parse_request()
        self.rfile.read(int(self.headers.get("content-length", 0)))
        self.server.requests.append((self.command, self.headers["amz-sdk-invocation-id"]))
        self.server.together.wait()
        self.wfile.write(self.server.responses.pop(0))


def response(status: int, body: str = "") -> bytes:
    return f"HTTP/1.1 {status} -\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def refusal(status: int, code: str) -> bytes:
    return response(status, f"<Error><Code>{code}</Code><Message>scripted</Message></Error>")


@pytest.fixture
def scripted(monkeypatch: MonkeyPatch) -> Iterator[Scripted]:
    monkeypatch.setattr(client, "_PAUSES", [0] * len(client._PAUSES))
    with Scripted() as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        use(Service(f"http://127.0.0.1:{server.server_port}"), monkeypatch)
        yield server
        server.shutdown()


def test_short_responses_and_overload_are_retried(scripted: Scripted, tmp_path: Path) -> None:
    fs = new_fs(tmp_path)
    scripted.responses += [
        response(200, "old")[:-1],
        refusal(503, "SlowDown"),
        response(200, "new"),
    ]
    assert fs.cat_file("out/file") == b"new"
    scripted.responses += [b"", refusal(200, "InternalError"), response(200)]
    fs.pipe_file("out/file", b"1")
    assert scripted.requests[-3:] == [scripted.requests[-1]] * 3
    assert scripted.responses == []


def test_many_closed_connections_cost_one_retry(scripted: Scripted, tmp_path: Path) -> None:
    fs = new_fs(tmp_path)
    scripted.responses += [response(200, "1")] * 17
    assert fs.isdir("out")
    scripted.together = threading.Barrier(16)
    with ThreadPoolExecutor(16) as threads:
        assert list(threads.map(fs.cat_file, ["out/file"] * 16)) == [b"1"] * 16
    scripted.together = threading.Barrier(1)
    assert fs.cat_file("out/file") == b"1"


def test_an_outage_does_not_look_like_missing_files(scripted: Scripted, tmp_path: Path) -> None:
    fs = new_fs(tmp_path)
    scripted.responses += [refusal(503, "ServiceUnavailable")] * 20
    for call in fs.exists, fs.find:
        with pytest.raises(OSError) as failure:
            call("out/file")
        assert failure.value.errno == errno.EIO


def test_a_file_is_not_completed_after_a_failed_part(scripted: Scripted, tmp_path: Path) -> None:
    created = response(200, "<Result><UploadId>1</UploadId></Result>")
    scripted.responses += [created, refusal(403, "AccessDenied"), response(204)]
    file = new_fs(tmp_path).open("out/file", "wb")
    with pytest.raises(PermissionError):
        file.write(bytes(PART + 1))
    with pytest.raises(OSError, match="an earlier write has failed"):
        file.close()
    assert [method for method, _ in scripted.requests] == ["GET", "POST", "PUT", "DELETE"]


FOUND = b"HTTP/1.1 200 -\r\nContent-Length: 1\r\nLast-Modified: 1 Jan 2026 00:00:00 GMT\r\n\r\n"


def late_refusal(code: str) -> bytes:
    return response(200, f'  \n<?xml version="1.0"?> <Error><Code>{code}</Code></Error>')


def test_a_copy_is_retried_until_it_has_a_result(scripted: Scripted, tmp_path: Path) -> None:
    scripted.responses += [FOUND, FOUND, response(200, "  "), late_refusal("ServiceUnavailable")]
    scripted.responses += [response(200, '  <?xml version="1.0"?> <CopyObjectResult/>')]
    new_fs(tmp_path).cp_file("out/a", "out/b")
    assert scripted.responses == []


def test_a_late_refusal_keeps_its_reason(scripted: Scripted, tmp_path: Path) -> None:
    scripted.responses += [FOUND, FOUND, late_refusal("AccessDenied")]
    with pytest.raises(PermissionError, match="AccessDenied"):
        new_fs(tmp_path).cp_file("out/a", "out/b")


def test_a_batch_of_deletions_retries_only_transient_failures(scripted: Scripted) -> None:
    def failed(code: str) -> bytes:
        error = f"<Error><Key>b</Key><Code>{code}</Code></Error>"
        return response(200, f"<DeleteResult>{error}</DeleteResult>")

    gateway = client.Client.from_environment()
    scripted.responses = [failed("SlowDown"), response(204)]
    gateway.delete("out", ["a", "b"])
    for code, number in ("AccessDenied", errno.EACCES), ("OperationAborted", errno.EIO):
        scripted.responses = [failed(code)]
        with pytest.raises(OSError, match=f"{code}.*forebay://out/b") as failure:
            gateway.delete("out", ["a", "b"])
        assert failure.value.errno == number
    assert [method for method, _ in scripted.requests] == ["POST", "DELETE", "POST", "POST"]


def test_a_directory_is_found_without_a_marker(scripted: Scripted, tmp_path: Path) -> None:
    listing = "<Result><CommonPrefixes><Prefix>dir/sub/</Prefix></CommonPrefixes></Result>"
    scripted.responses += [response(404), response(200, listing)]
    assert new_fs(tmp_path).isdir("out/dir/")
