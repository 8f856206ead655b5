"""gateway.py STEP ARGUMENT...: a step of the scenario `gateway`, in a pod that has only `envFrom`.

The Datasets `data` of two namespaces are the directories a/ and b/ of the store's bucket `gateway`.
"""

import ssl
import sys
import time
import urllib.request
from collections.abc import Callable
from typing import Any

import boto3  # type: ignore[import-not-found]
from botocore.config import Config  # type: ignore[import-not-found]
from botocore.exceptions import ClientError  # type: ignore[import-not-found]

s3 = boto3.client("s3")
TEXT = b"written through the gateway"
UPLOAD = {"Bucket": "data", "Key": "parts"}


def refusal(call: Callable[..., Any], **arguments: Any) -> str:
    try:
        call(**arguments)
    except ClientError as error:
        status = error.response["ResponseMetadata"]["HTTPStatusCode"]
        assert status in (400, 403, 404), (arguments, error)
        return str(error.response["Error"]["Code"])
    raise AssertionError(f"not refused: {arguments}")


def keys(bucket: str) -> list[str]:
    return [found["Key"] for found in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def get(bucket: str, key: str) -> bytes:
    return bytes(s3.get_object(Bucket=bucket, Key=key)["Body"].read())


def wait(*buckets: str) -> None:
    """Until the key has exactly these buckets."""
    deadline, found = time.monotonic() + 40, None
    while time.monotonic() < deadline:
        try:
            found = sorted(bucket["Name"] for bucket in s3.list_buckets()["Buckets"])
        except Exception as error:
            found = [repr(error)]
        if found == list(buckets):
            return
        time.sleep(0.2)
    raise AssertionError(found)


def write() -> None:
    """Prints the id of an upload that it leaves open."""
    assert keys("data") == ["seed"]
    assert len(get("data", "seed")) == 3 << 20
    s3.put_object(Bucket="data", Key="dir/new", Body=TEXT)
    assert keys("gateway") == ["a/dir/new", "a/seed"]
    assert get("gateway", "a/dir/new") == TEXT
    url = s3.generate_presigned_url("get_object", {"Bucket": "data", "Key": "dir/new"})
    assert urllib.request.urlopen(url).read() == TEXT
    assert keys("part") == ["new"]
    assert refusal(s3.put_object, Bucket="part", Key="x", Body=b"") == "AccessDenied"
    refusal(s3.get_object, Bucket="isolated", Key="seed")
    refusal(s3.get_object, Bucket="gateway", Key="isolated/seed")
    print(s3.create_multipart_upload(**UPLOAD)["UploadId"])


def read_only() -> None:
    assert get("data", "dir/new") == TEXT
    for bucket, key in [("data", "dir/new"), ("gateway", "a/dir/new")]:
        for call in (s3.put_object, s3.delete_object, s3.create_multipart_upload):
            assert refusal(call, Bucket=bucket, Key=key) == "AccessDenied"


def other_namespace(upload: str) -> None:
    assert keys("gateway") == ["b/seed"]
    for bucket, key in [
        ("part", "new"),
        ("data", "dir/new"),
        ("data", "../a/dir/new"),
        ("data", "../../gateway-a/data/dir/new"),
        ("gateway", "a/dir/new"),
        ("gateway", "b/../a/dir/new"),
    ]:
        refusal(s3.get_object, Bucket=bucket, Key=key)
        refusal(s3.copy_object, Bucket="data", Key="copy", CopySource=f"{bucket}/{key}")
    refusal(s3.put_object, Bucket="gateway", Key="a/planted", Body=b"x")
    for target in (UPLOAD, {"Bucket": "gateway", "Key": "a/parts"}):
        refusal(s3.upload_part, UploadId=upload, PartNumber=1, Body=b"x", **target)
        refusal(s3.list_parts, UploadId=upload, **target)
        refusal(s3.abort_multipart_upload, UploadId=upload, **target)
    assert keys("data") == ["seed"]


def complete(upload: str) -> None:
    part = s3.upload_part(UploadId=upload, PartNumber=1, Body=TEXT, **UPLOAD)
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    s3.complete_multipart_upload(UploadId=upload, MultipartUpload=parts, **UPLOAD)
    assert get("data", "parts") == TEXT


def expire(*addresses: str) -> None:
    """Prints a line when these gateways have accepted the key, and ends when all refuse it."""
    config = Config(retries={"total_max_attempts": 1})
    hosts = [f"[{address}]" if ":" in address else address for address in addresses]
    clients = [boto3.client("s3", endpoint_url=f"http://{h}:7400", config=config) for h in hosts]
    for client in clients:
        client.list_buckets()
    print("accepted", flush=True)
    deadline = time.monotonic() + 30
    while clients:
        assert time.monotonic() < deadline, "the key still works"
        try:
            clients[-1].list_buckets()
            time.sleep(0.05)
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 403, error
            clients.pop()


def own_https() -> None:
    """With the authority in the Secret, and the strict checks of recent versions of Python."""
    endpoint, authority = "https://gateway-s3.default.svc", "/etc/s3/ca.crt"
    secure = boto3.client("s3", endpoint_url=endpoint, verify=authority)
    assert secure.get_object(Bucket="data", Key="dir/new")["Body"].read() == TEXT
    url = secure.generate_presigned_url("get_object", {"Bucket": "data", "Key": "dir/new"})
    context = ssl.create_default_context(cafile=authority)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    assert urllib.request.urlopen(url, context=context).read() == TEXT


def https(authority: str) -> None:
    url = s3.generate_presigned_url("get_object", {"Bucket": "data", "Key": "dir/new"})
    assert url.startswith("https://"), url
    context = ssl.create_default_context(cadata=authority)
    assert urllib.request.urlopen(url, context=context).read() == TEXT


globals()[sys.argv[1]](*sys.argv[2:])
