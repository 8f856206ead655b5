"""Content headers, metadata, tags and encryption, in forms that the comparison does not send."""

import http.client
import io
from contextlib import closing
from urllib.parse import urlencode, urlsplit

import pytest
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError
from lake import client
from testbed import KMS_KEY, Service

DISPOSITION = 'attachment; filename="größe 表.txt"'
WITH_AES = {"ServerSideEncryption": "AES256"}
WITH_KMS = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": KMS_KEY}


def presigned(service, method, path, query=None, headers=None):
    """Sends and returns headers in UTF-8 and unparsed, which boto3 cannot."""
    request = AWSRequest(method, f"{service.endpoint}/{path}?{urlencode(query or {})}", headers)
    S3SigV4QueryAuth(Credentials(service.key, service.secret), "s3", "us-east-1").add_auth(request)
    url, body = urlsplit(request.url), b"content" if method == "PUT" else None
    encoded = {name: value.encode() for name, value in (headers or {}).items()}
    with closing(http.client.HTTPConnection(url.netloc)) as connection:
        connection.request(method, f"{url.path}?{url.query}", body, encoded)
        response = connection.getresponse()
        text = response.read()
    assert response.status == 200, text
    return {name.lower(): value.encode("latin-1").decode() for name, value in response.getheaders()}


def writes(s3, encryption):
    """The three ways to write an object, by the key that each writes."""
    source, large = {"Bucket": "events", "Key": "source"}, io.BytesIO(bytes(9 << 20))
    details = {"Bucket": "events", **encryption}
    return {
        "d/put": lambda: s3.put_object(Key="d/put", Body=b"1", **details),
        "d/copy": lambda: s3.copy_object(Key="d/copy", CopySource=source, **details),
        "d/parts": lambda: s3.upload_fileobj(large, "events", "d/parts", dict(encryption)),
    }


def test_metadata_and_tags_in_a_presigned_query(lake):
    gateway = lake.serve()
    query = {"x-amz-meta-owner": "me & you", "x-amz-tagging": "team=a%20b&year=2026"}
    presigned(gateway, "PUT", "events/k", query)
    assert lake.head("k")["Metadata"].get("owner") == "me & you"
    assert lake.tags("k") == {"team": "a b", "year": "2026"}
    assert presigned(gateway, "HEAD", "events/k")["x-amz-meta-owner"] == "me & you"


def test_utf8_in_content_disposition(lake, minio):
    gateway = lake.serve()
    presigned(gateway, "PUT", "events/k", headers={"content-disposition": DISPOSITION})
    client(gateway).copy_object(Bucket="events", Key="copy", CopySource="events/k")
    views = (gateway, "events"), (lake.serve(), "events"), (Service(minio), f"lake/{lake.prefix}")
    for service, directory in views:
        for key in "k", "copy":
            headers = presigned(service, "GET", f"{directory}/{key}")
            assert headers.get("content-disposition") == DISPOSITION


def test_utf8_in_a_response_parameter(lake):
    lake.put("k", b"1")
    gateway, query = lake.serve(), {"response-content-disposition": DISPOSITION}
    for method in "GET", "HEAD":
        assert presigned(gateway, method, "events/k", query)["content-disposition"] == DISPOSITION


def test_expires_need_not_be_a_date(lake):
    """Amazon returns such a value. MinIO accepts it, and leaves it out of its answers."""
    gateway = lake.serve()
    presigned(gateway, "PUT", "events/k", headers={"expires": "0"})
    assert lake.get("k") == b"content"
    assert presigned(gateway, "GET", "events/k").get("expires") in ("0", None)


@pytest.mark.parametrize(
    ("options", "asked", "expected"),
    [
        (["sse=AES256"], WITH_AES, "AES256"),
        (["sse=AES256"], {}, "AES256"),
        ([f"sse_kms_key_id={KMS_KEY}"], WITH_KMS, "aws:kms"),
        ([f"sse_kms_key_id={KMS_KEY}"], WITH_AES, "aws:kms"),
        ([], WITH_AES, "AES256"),
        ([], WITH_KMS, "aws:kms"),
    ],
    ids=[
        "aes-by-both",
        "aes-by-mount",
        "kms-by-both",
        "kms-over-aes",
        "aes-by-client",
        "kms-by-client",
    ],
)
def test_objects_are_encrypted_as_asked(lake, options, asked, expected):
    lake.put("source", b"1")
    s3 = client(lake.serve(*options))
    for key, write in writes(s3, asked).items():
        write()
        stored, served = lake.head(key), s3.head_object(Bucket="events", Key=key)
        assert stored.get("ServerSideEncryption") == expected, key
        for field in "ServerSideEncryption", "SSEKMSKeyId", "ETag":
            assert served.get(field) == stored.get(field), key


def test_a_client_cannot_override_the_encryption_of_the_mount(lake):
    lake.put("source", b"1")
    s3 = client(lake.serve(f"sse_kms_key_id={KMS_KEY}"))
    for write in writes(s3, WITH_KMS | {"SSEKMSKeyId": "other"}).values():
        with pytest.raises(ClientError, match="NotImplemented"):
            write()
    assert lake.keys("d") == lake.uploads() == []
