"""What the store gets of large uploads: which checksum, and when (docs/internals/writing.md)."""

import base64
import hashlib
import http.client
import os
import socket
import uuid
from contextlib import closing, contextmanager
from urllib.parse import urlsplit

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from lake import client, digest, new_bucket
from relay import CRC32C, relay
from testbed import Service
from testbed import testbed as new_testbed

MIB = 1 << 20
PROBE = ".forebay-probe-"
# More than a part of 16 MiB, and no multiple of a page or chunk.
LARGE = os.urandom(17 * MIB + 5)


class Site:
    """A gateway and a mount whose worker has uploaded enough to probe its store."""

    def __init__(self, bed, minio, relay):
        self.relay = relay
        self.store = client(Service(minio))
        self.bucket = new_bucket(self.store)
        options = (
            f"endpoint={relay.endpoint}",
            "path_style=true",
            "sync=1h",
            "strict=off",
            "write=through",
        )
        self.gateway = bed.gateway({"events": f"s3://{self.bucket}"}, *options, claim="all")
        self.mount = bed.claims / "all/events"
        self.s3 = client(self.gateway)
        for _ in range(9):
            self.s3.put_object(Bucket="events", Key="filler", Body=LARGE[: 15 * MIB])

    def keys(self, prefix):
        listing = self.store.list_objects_v2(Bucket=self.bucket, Prefix=prefix)
        return [entry["Key"] for entry in listing.get("Contents", [])]

    def checksums(self, key):
        return [request.checksums for request in self.relay.puts(key)]

    def probes(self):
        """Returns the status of each request of the probe that has a CRC."""
        return [one.status for one in self.relay.puts(PROBE) if one.checksums - {"md5"}]

    def assert_has(self, key, content):
        for s3, bucket in (self.store, self.bucket), (self.s3, "events"):
            found = s3.get_object(Bucket=bucket, Key=key)
            assert digest(found["Body"].read()) == digest(content)
            assert "ContentEncoding" not in found

    def put_in_parts(self, key, contents):
        place = {"Bucket": "events", "Key": key}
        place["UploadId"] = self.s3.create_multipart_upload(**place)["UploadId"]
        parts = [
            {"PartNumber": n, "ETag": self.s3.upload_part(**place, PartNumber=n, Body=body)["ETag"]}
            for n, body in enumerate(contents, 1)
        ]
        self.s3.complete_multipart_upload(**place, MultipartUpload={"Parts": parts})

    @contextmanager
    def almost_put(self, key, headers=None):
        """Sends LARGE without its last byte, and waits until the store has got a part of it."""
        usual = {"content-length": str(len(LARGE)), "x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
        gateway, path = self.gateway, f"/events/{key}"
        request = AWSRequest("PUT", gateway.endpoint + path, usual | (headers or {}))
        SigV4Auth(Credentials(gateway.key, gateway.secret), "s3", "us-east-1").add_auth(request)
        with closing(http.client.HTTPConnection(urlsplit(gateway.endpoint).netloc)) as connection:
            connection.request("PUT", path, LARGE[:-1], dict(request.headers))
            self.relay.wait_for(lambda: any(one.forwarded > MIB for one in self.relay.puts(key)))
            yield connection

    def await_idle(self, key):
        self.relay.wait_for(lambda: all(one.has_ended for one in self.relay.puts(key)))


@pytest.fixture(scope="module")
def site(minio):
    with relay(minio) as store, new_testbed() as bed:
        yield Site(bed, minio, store)


@pytest.fixture(scope="module")
def careless_site(minio):
    with relay(minio, ignores_crc=True) as store, new_testbed() as bed:
        yield Site(bed, minio, store)


@pytest.fixture
def key():
    return uuid.uuid4().hex


def test_md5_is_used_until_the_store_has_refused_wrong_crcs(site):
    assert site.checksums("filler") == [{"md5"}] * 8 + [{"trailer"}]
    assert site.probes() == [400, 200, 400] * 2


def test_the_probe_leaves_nothing(site, careless_site):
    for one in site, careless_site:
        assert one.probes()
        assert one.keys(PROBE) == []
        # MinIO finds uploads only by their whole key.
        for name in {request.path.rpartition("/")[2] for request in one.relay.puts(PROBE)}:
            assert "Uploads" not in one.store.list_multipart_uploads(Bucket=one.bucket, Prefix=name)


@pytest.mark.parametrize(
    ("size", "way"),
    [(MIB, "md5"), (MIB + 1, "header"), (17 * MIB, "trailer"), (len(LARGE), "trailer")],
)
def test_an_object_has_one_checksum(site, key, size, way):
    site.s3.put_object(Bucket="events", Key=key, Body=LARGE[:size])
    assert site.checksums(key) == [{way}]
    site.assert_has(key, LARGE[:size])


def test_all_parts_of_a_clients_upload_have_md5(site, key):
    parts = [LARGE, LARGE[: 5 * MIB], b"end"]
    site.put_in_parts(key, parts)
    assert site.checksums(key) == [{"md5"}] * 3
    site.assert_has(key, b"".join(parts))


def test_a_mount_sends_crcs_and_only_the_parts_that_have_changed(site, key):
    (site.mount / key).write_bytes(LARGE)
    assert sorted(map(sorted, site.checksums(key))) == [["header"], ["trailer"]]
    site.assert_has(key, LARGE)
    with (site.mount / key).open("ab") as file:
        file.write(b"end")
    assert sorted(one.forwarded for one in site.relay.puts(key)[2:]) == [0, MIB + 8]
    site.assert_has(key, LARGE + b"end")


def test_the_encoding_of_the_client_is_kept(site, key):
    site.s3.put_object(Bucket="events", Key=key, Body=LARGE, ContentEncoding="gzip")
    assert site.checksums(key) in ([{"trailer"}], [{"header"}])
    assert site.store.head_object(Bucket=site.bucket, Key=key)["ContentEncoding"] == "gzip"


def test_a_store_that_ignores_the_crc_keeps_md5(careless_site, key):
    site = careless_site
    assert site.probes() == [200]
    site.s3.put_object(Bucket="events", Key=key, Body=LARGE)
    site.assert_has(key, LARGE)
    site.put_in_parts(key, [LARGE, LARGE[: 2 * MIB]])
    site.assert_has(key, LARGE + LARGE[: 2 * MIB])
    assert site.checksums(key) == [{"md5"}] * 3


def test_the_upload_starts_before_the_client_has_finished(site, key):
    with site.almost_put(key) as connection:
        connection.send(LARGE[-1:])
        assert connection.getresponse().status == 200
    assert [request.status for request in site.relay.puts(key)] == [200]
    site.assert_has(key, LARGE)


def test_a_client_may_pause_until_the_early_upload_is_given_up(site, key):
    with site.almost_put(key) as connection:
        site.await_idle(key)
        assert site.keys(key) == []
        connection.send(LARGE[-1:])
        assert connection.getresponse().status == 200
    site.assert_has(key, LARGE)


WRONG = {
    "md5": {"content-md5": base64.b64encode(bytes(16)).decode()},
    "crc32c": {CRC32C: base64.b64encode(bytes(4)).decode()},
    "sha256": {"x-amz-content-sha256": hashlib.sha256().hexdigest()},
}


@pytest.mark.parametrize("old", [None, b"old"])
@pytest.mark.parametrize("flaw", ["cut", *WRONG])
def test_a_bad_body_changes_nothing(site, key, flaw, old):
    if old:
        site.s3.put_object(Bucket="events", Key=key, Body=old)
    with site.almost_put(key, WRONG.get(flaw)) as connection:
        if flaw == "cut":
            connection.sock.shutdown(socket.SHUT_RDWR)
        else:
            connection.send(LARGE[-1:])
            assert connection.getresponse().status == 400
    site.await_idle(key)
    if old:
        site.assert_has(key, old)
    else:
        assert site.keys(key) == []
