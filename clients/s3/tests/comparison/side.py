"""Sends calls to one bucket, and reduces the answers to what two buckets can have in common."""

import random
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from botocore.exceptions import ClientError
from differences import allow
from lake import digest

HEADERS = (
    *("cache-control", "content-disposition", "content-encoding", "content-language"),
    *("content-length", "content-range", "content-type", "expires", "x-amz-mp-parts-count"),
    *("x-amz-tagging-count", "x-amz-meta-"),
)
ETAG_OF_NOTHING = '"d41d8cd98f00b204e9800998ecf8427e"'
FIELDS = "ServerSideEncryption", "SSEKMSKeyId", "ObjectSize", "Status", "Errors"


@dataclass(frozen=True)
class Content:
    """Random bytes that are short to print."""

    seed: int
    size: int

    def __bytes__(self):
        return random.Random(self.seed).randbytes(self.size)


@dataclass(frozen=True)
class ETagOf:
    """Stands for the ETag that an object has in the store of each side."""

    key: str


@dataclass(frozen=True)
class TimeOf:
    """Stands for the `LastModified` that each side shows for an object."""

    key: str


@dataclass(frozen=True)
class Parts:
    """Stands for these parts of the current multipart upload, with their ETags."""

    numbers: tuple


def head(s3, bucket, key):
    """Returns an empty dictionary if the object does not exist."""
    try:
        return s3.head_object(Bucket=bucket, Key=key)
    except ClientError as error:
        if error.response["Error"]["Code"] != "404":
            raise
        return {}


class Side:
    """A bucket as the client `s3` sees it. The client `store` reaches it without a gateway."""

    def __init__(self, s3, store, bucket):
        self.bucket = bucket
        # The keys whose headers were copied from another object.
        self.copies = set()
        self._s3, self._store = s3, store
        self._start = datetime.now(UTC) - timedelta(hours=1)
        self._upload, self._parts = None, {}

    def stored(self, key):
        return head(self._store, self.bucket, key)

    def stored_keys(self):
        listing = self._store.list_objects_v2(Bucket=self.bucket)
        return sorted(entry["Key"] for entry in listing.get("Contents", []))

    def call(self, operation, **arguments):
        """Returns the answer as a flat dictionary."""
        request = {name: self._resolve(name, value) for name, value in arguments.items()}
        try:
            if operation.startswith("list_objects"):
                return self._listing(operation, request)
            response = getattr(self._s3, operation)(Bucket=self.bucket, **request)
        except ClientError as error:
            status = error.response["ResponseMetadata"]["HTTPStatusCode"]
            return {"status": status, "code": error.response["Error"]["Code"]}
        response |= response.get("CopyObjectResult", {}) | response.get("CopyPartResult", {})
        if operation == "create_multipart_upload":
            self._upload, self._parts = response["UploadId"], {}
        elif operation.startswith("upload_part"):
            # The store checks these ETags when the upload is completed.
            self._parts[request["PartNumber"]] = response.pop("ETag")
        elif operation == "copy_object" and request.get("MetadataDirective") != "REPLACE":
            self.copies.add(request["Key"])
        elif operation in ("put_object", "copy_object", "complete_multipart_upload"):
            self.copies.discard(request["Key"])
        return self._answer(request.get("Key"), response)

    def _resolve(self, name, value):
        match name, value:
            case "CopySource", key:
                return {"Bucket": self.bucket, "Key": key}
            case "UploadId", _:
                return self._upload
            case _, Content():
                return bytes(value)
            case _, ETagOf(key):
                return self.stored(key).get("ETag", '"missing"')
            case _, TimeOf(key):
                return head(self._s3, self.bucket, key).get("LastModified", self._start)
            case _, Parts(numbers):
                etags = {number: self._parts.get(number, '"missing"') for number in numbers}
                return {"Parts": [{"PartNumber": n, "ETag": etag} for n, etag in etags.items()]}
        return value

    def _answer(self, key, response):
        answer = {"status": response["ResponseMetadata"]["HTTPStatusCode"]}
        answer |= {name: response[name] for name in FIELDS if name in response}
        if "Metadata" in response:
            headers = response["ResponseMetadata"]["HTTPHeaders"]
            answer |= {name: value for name, value in headers.items() if name.startswith(HEADERS)}
        reducers = {
            "Body": lambda body: digest(body.read()),
            "Deleted": lambda entries: sorted(entry["Key"] for entry in entries),
            "ETag": lambda etag: self._etag(key, etag),
            "LastModified": self._time,
            "Parts": lambda parts: [(part["PartNumber"], part["Size"]) for part in parts],
            "TagSet": lambda tags: {tag["Key"]: tag["Value"] for tag in tags},
        }
        return answer | {
            name: reduce(response[name]) for name, reduce in reducers.items() if name in response
        }

    def _listing(self, operation, request):
        answer = {"status": 200, "keys": [], "prefixes": []}
        for page in self._s3.get_paginator(operation).paginate(Bucket=self.bucket, **request):
            entries, prefixes = page.get("Contents", []), page.get("CommonPrefixes", [])
            assert len(entries) + len(prefixes) <= request.get("MaxKeys", 1000)
            answer["prefixes"] += [entry["Prefix"] for entry in prefixes]
            for entry in entries:
                key, time = entry["Key"], self._time(entry["LastModified"])
                answer["keys"].append(key)
                answer[f"entry {key}"] = entry["Size"], self._etag(key, entry["ETag"]), time
        return answer

    def _etag(self, key, etag):
        """The ETag of an encrypted object is random, so it is compared with that in the store.

        For a marker, the store's ETag is replaced with the one that the gateway must show.
        """
        if key.endswith("/") and self._s3 is self._store:
            allow("marker's ETag")
            return ETAG_OF_NOTHING
        stored = {} if key.endswith("/") else self.stored(key)
        bare = stored.get("ETag", "").strip('"')
        return etag.replace(bare, "as stored") if "ServerSideEncryption" in stored else etag

    def _time(self, time):
        return "recent" if time >= self._start else time
