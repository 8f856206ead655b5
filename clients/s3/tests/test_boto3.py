"""boto3, unmodified, on the gateway."""

import base64
import hashlib
import http.client
import io
import random
import zlib
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from urllib.parse import urlsplit

import pytest
from botocore.exceptions import ClientError
from lake import S3, Lake, client, digest

MIB = 1 << 20
LARGE = random.Random(1).randbytes(20 * MIB + 1)
FILES = {"d/empty": b"", "d/größe +%&=?#.txt": b"text", "d/large": LARGE}


@pytest.fixture
def s3(lake: Lake) -> S3:
    return client(lake.serve())


@contextmanager
def refused(*codes: str) -> Iterator[None]:
    with pytest.raises(ClientError) as refusal:
        yield
    assert refusal.value.response["Error"]["Code"] in codes


def get(s3: S3, key: str, **options: object) -> bytes:
    return s3.get_object(Bucket="events", Key=key, **options)["Body"].read()


def download(s3: S3, key: str, bucket: str = "events") -> str:
    """Returns the hash. boto3 reads large objects in concurrent ranges."""
    s3.download_fileobj(bucket, key, content := io.BytesIO())
    return digest(content.getvalue())


def send(method: str, url: str, body: bytes | None = None) -> tuple[int, bytes]:
    parts = urlsplit(url)
    with closing(http.client.HTTPConnection(parts.netloc)) as connection:
        connection.request(method, f"{parts.path}?{parts.query}", body)
        response = connection.getresponse()
        return response.status, response.read()


@pytest.mark.parametrize("writable", [False, True])
def test_objects_are_read_from_the_store_only_once(lake: Lake, writable: bool) -> None:
    for key, content in FILES.items():
        lake.put(key, content)
    s3 = client(lake.serve(writable=writable))

    def read() -> dict[str, tuple[str, str]]:
        listed = s3.list_objects_v2(Bucket="events", Prefix="d/")["Contents"]
        return {one["Key"]: (one["ETag"], download(s3, one["Key"])) for one in listed}

    expected = {key: (lake.head(key)["ETag"], digest(content)) for key, content in FILES.items()}
    assert lake.read_twice(read) == [expected] * 2


def test_a_put_is_in_the_store_and_in_the_cache(lake: Lake, s3: S3) -> None:
    details = {"ContentType": "text/plain", "Metadata": {"owner": "me"}}
    for key, content in FILES.items():
        etag = s3.put_object(Bucket="events", Key=key, Body=content, **details)["ETag"]
        assert digest(lake.get(key)) == digest(content)
        before = lake.requests()
        for head in lake.head(key), s3.head_object(Bucket="events", Key=key):
            assert (head["ETag"], head["ContentLength"]) == (etag, len(content))
            assert (head["ContentType"], head["Metadata"]["owner"]) == ("text/plain", "me")
        assert download(s3, key) == digest(content)
        assert lake.requests() == before


def test_ranges_and_conditional_reads(s3: S3) -> None:
    etag = s3.put_object(Bucket="events", Key="k", Body=LARGE)["ETag"]
    ranges = {"0-0": LARGE[:1], "1048570-1048590": LARGE[1048570:1048591], "-9": LARGE[-9:]}
    ranges |= {f"{20 * MIB}-": LARGE[-1:], f"{20 * MIB}-{99 * MIB}": LARGE[-1:]}
    assert {text: get(s3, "k", Range=f"bytes={text}", IfMatch=etag) for text in ranges} == ranges
    with refused("InvalidRange"):
        get(s3, "k", Range=f"bytes={len(LARGE)}-")
    with refused("PreconditionFailed"):
        get(s3, "k", IfMatch='"other"')
    with refused("304"):
        get(s3, "k", IfNoneMatch=etag)
    with refused("304"):
        get(s3, "k", IfModifiedSince=s3.head_object(Bucket="events", Key="k")["LastModified"])


@pytest.mark.parametrize("operation", ["list_objects", "list_objects_v2"])
def test_listings_equal_those_of_s3(lake: Lake, operation: str) -> None:
    keys = sorted(f"d/{key}" for key in ["a-b", "a/x", "a/y/z", "a0", "b c+d/e", "ä", "z.1", "z/1"])
    for key in keys:
        lake.put(key, b"1")
    paginator = client(lake.serve()).get_paginator(operation)

    def listing(size: int, **options: str) -> list[str]:
        pages = paginator.paginate(Bucket="events", PaginationConfig={"PageSize": size}, **options)
        return list(pages.search("sort([Contents[].Key, CommonPrefixes[].Prefix][])"))

    for size in 1, 3, 1000:
        assert listing(size, Prefix="d/") == keys
        assert listing(size, Prefix="d/a", Delimiter="/") == ["d/a-b", "d/a/", "d/a0"]
        assert listing(size, Prefix="d/missing/") == []


def test_conditional_writes(lake: Lake, s3: S3) -> None:
    etag = s3.put_object(Bucket="events", Key="k", Body=b"1", IfNoneMatch="*")["ETag"]
    for content in b"1", b"2":
        with refused("PreconditionFailed"):
            s3.put_object(Bucket="events", Key="k", Body=content, IfNoneMatch="*")
    s3.put_object(Bucket="events", Key="k", Body=b"3", IfMatch=etag)
    with refused("PreconditionFailed"):
        s3.put_object(Bucket="events", Key="k", Body=b"4", IfMatch=etag)
    assert get(s3, "k") == lake.get("k") == b"3"


def test_conditions_see_writers_that_bypass_the_gateway(lake: Lake, s3: S3) -> None:
    etag = s3.put_object(Bucket="events", Key="d/old", Body=b"ours")["ETag"]
    assert s3.list_objects_v2(Bucket="events", Prefix="d/")["KeyCount"] == 1
    for key, condition in ("d/new", {"IfNoneMatch": "*"}), ("d/old", {"IfMatch": etag}):
        lake.put(key, b"theirs")
        with refused("PreconditionFailed"):
            s3.put_object(Bucket="events", Key=key, Body=b"lost", **condition)
        # A writer that has lost reads the winner's version next.
        assert get(s3, key) == lake.get(key) == b"theirs"


@pytest.mark.parametrize(
    ("parameter", "checksum"),
    [
        ("ContentMD5", hashlib.md5(b"right").digest()),
        ("ChecksumCRC32", zlib.crc32(b"right").to_bytes(4)),
        ("ChecksumSHA1", hashlib.sha1(b"right").digest()),
        ("ChecksumSHA256", hashlib.sha256(b"right").digest()),
    ],
    ids=["md5", "crc32", "sha1", "sha256"],
)
def test_a_wrong_checksum_stores_nothing(
    lake: Lake, s3: S3, parameter: str, checksum: bytes
) -> None:
    options = {"Bucket": "events", "Key": "d/k", parameter: base64.b64encode(checksum).decode()}
    with refused("BadDigest"):
        s3.put_object(Body=b"wrong", **options)
    assert lake.keys("d") == []
    s3.put_object(Body=b"right", **options)
    assert get(s3, "d/k", ChecksumMode="ENABLED") == b"right"


def test_a_multipart_upload_is_cached_by_its_first_read(lake: Lake, s3: S3) -> None:
    s3.upload_fileobj(io.BytesIO(LARGE), "events", "d/k", {"Metadata": {"owner": "me"}})
    assert digest(lake.get("d/k")) == digest(LARGE)
    head = s3.head_object(Bucket="events", Key="d/k")
    assert head["ETag"] == lake.head("d/k")["ETag"]
    assert (head["ETag"][-3:], head["Metadata"]) == ('-3"', {"owner": "me"})
    assert lake.read_twice(lambda: download(s3, "d/k")) == [digest(LARGE)] * 2


def test_an_upload_is_listed_and_aborted(lake: Lake, s3: S3) -> None:
    upload = {"Bucket": "events", "Key": "d/k"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    etag = s3.upload_part(**upload, PartNumber=2, Body=b"12")["ETag"]
    parts = s3.list_parts(**upload)["Parts"]
    assert [(part["PartNumber"], part["ETag"], part["Size"]) for part in parts] == [(2, etag, 2)]
    # MinIO finds uploads only by their whole key.
    (listed,) = s3.list_multipart_uploads(Bucket="events", Prefix="d/k")["Uploads"]
    assert (listed["Key"], len(lake.uploads())) == ("d/k", 1)
    with refused("NoSuchUpload"):
        s3.upload_part(**upload | {"Key": "d/other"}, PartNumber=1, Body=b"1")
    s3.abort_multipart_upload(**upload | {"UploadId": listed["UploadId"]})
    assert lake.uploads() == lake.keys("d") == []


def test_copies(lake: Lake, s3: S3) -> None:
    source = {"Bucket": "events", "Key": "d/a +ä"}
    s3.put_object(**source, Body=LARGE, Metadata={"owner": "me"})
    s3.copy_object(Bucket="events", Key="e/whole", CopySource=source)
    replaced = {"MetadataDirective": "REPLACE", "Metadata": {"owner": "you"}}
    s3.copy_object(Bucket="events", Key="e/replaced", CopySource=source, **replaced)
    s3.copy(source, "events", "e/parts")
    with refused("PreconditionFailed"):
        s3.copy_object(Bucket="events", Key="e/no", CopySource=source, CopySourceIfMatch='"other"')
    assert lake.keys("e") == ["parts", "replaced", "whole"]
    for key in "e/parts", "e/replaced", "e/whole":
        assert download(s3, key) == digest(lake.get(key)) == digest(LARGE)
    for key, owner in ("e/whole", "me"), ("e/replaced", "you"):
        assert s3.head_object(Bucket="events", Key=key)["Metadata"] == {"owner": owner}


def test_deleting_leaves_no_directories(lake: Lake, s3: S3) -> None:
    keys = ["d/a/b/1", "d/a/2", "d/3"]
    for key in keys:
        s3.put_object(Bucket="events", Key=key, Body=b"1")
    s3.delete_object(Bucket="events", Key=keys[0])
    objects = [{"Key": key} for key in keys]
    deleted = s3.delete_objects(Bucket="events", Delete={"Objects": objects})["Deleted"]
    assert sorted(one["Key"] for one in deleted) == sorted(keys)
    assert lake.keys("d") == []
    assert s3.list_objects_v2(Bucket="events", Prefix="d", Delimiter="/")["KeyCount"] == 0
    with refused("NoSuchKey"):
        get(s3, keys[0])


def test_deleting_what_is_listed_also_removes_markers(lake: Lake, s3: S3) -> None:
    """S3A creates and deletes its temporary directories in this way."""
    for key in "d/a/", "d/a/b/", "d/a/b/file":
        s3.put_object(Bucket="events", Key=key)
    listed = s3.list_objects_v2(Bucket="events", Prefix="d/")["Contents"]
    s3.delete_objects(Bucket="events", Delete={"Objects": [{"Key": one["Key"]} for one in listed]})
    assert lake.keys("d") == []
    assert s3.list_objects_v2(Bucket="events", Prefix="d/")["KeyCount"] == 0


def test_a_directory_that_was_emptied_in_the_store_can_be_deleted(lake: Lake, s3: S3) -> None:
    for key in "d/", "d/file":
        s3.put_object(Bucket="events", Key=key)
    lake.store.delete_object(Bucket="lake", Key=f"{lake.prefix}/d/file")
    s3.delete_object(Bucket="events", Key="d/")
    assert lake.keys("d") == []


def test_presigned_urls(lake: Lake, s3: S3) -> None:
    place = {"Bucket": "events", "Key": "d/a +ä"}
    assert send("PUT", s3.generate_presigned_url("put_object", place), b"1")[0] == 200
    url = s3.generate_presigned_url("get_object", place)
    assert send("GET", url) == (200, b"1")
    assert send("DELETE", url)[0] == send("GET", url.replace("/d/", "/e/"))[0] == 403
    assert lake.get(place["Key"]) == b"1"


def test_the_name_of_the_store_reaches_only_the_mounted_prefix(lake: Lake) -> None:
    lake.put("d/k", b"inside")
    lake.store.put_object(Bucket="lake", Key=f"{lake.prefix}-beside/k", Body=b"outside")
    s3 = client(lake.serve())
    assert download(s3, f"{lake.prefix}/d/k", "lake") == digest(b"inside")
    with refused("NoSuchKey", "AccessDenied"):
        s3.get_object(Bucket="lake", Key=f"{lake.prefix}-beside/k")


def test_a_bucket_with_the_name_of_its_store_has_both_forms_of_keys(lake: Lake) -> None:
    """`lake=s3://lake/events` serves `lake/x` and `lake/events/x`."""
    lake.put("d/x", b"1")
    s3 = client(lake.serve(name="lake"))
    s3.put_object(Bucket="lake", Key="d/y", Body=b"1")
    s3.put_object(Bucket="lake", Key=f"{lake.prefix}/d/z", Body=b"1")
    assert lake.keys("d") == ["x", "y", "z"]
    for prefix in "d/", f"{lake.prefix}/d/":
        keys = [one["Key"] for one in s3.list_objects_v2(Bucket="lake", Prefix=prefix)["Contents"]]
        assert keys == [prefix + name for name in "xyz"]
        assert {download(s3, key, "lake") for key in keys} == {digest(b"1")}


def test_refusals_have_the_codes_of_s3(lake: Lake) -> None:
    gateway = lake.serve(writable=False)
    assert "events" in [bucket["Name"] for bucket in client(gateway).list_buckets()["Buckets"]]
    with refused("AccessDenied"):
        client(gateway).put_object(Bucket="events", Key="k", Body=b"1")
    with refused("NoSuchBucket"):
        client(gateway).list_objects_v2(Bucket="missing")
    with refused("SignatureDoesNotMatch"):
        get(client(replace(gateway, secret="wrong")), "k")
    with refused("InvalidAccessKeyId"):
        get(client(replace(gateway, key="wrong")), "k")


def test_a_refusal_before_the_body_closes_the_connection(s3: S3) -> None:
    with pytest.raises(s3.exceptions.ClientError) as refusal:
        s3.upload_part(Bucket="events", Key="k", UploadId="none", PartNumber=1, Body=b"1")
    assert refusal.value.response["ResponseMetadata"]["HTTPHeaders"]["connection"] == "close"
