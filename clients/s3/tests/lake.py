"""A prefix of a bucket in MinIO, gateways that serve it as `events`, and their clients."""

import hashlib
import importlib.resources
import os
import re
import uuid
from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qs, urlsplit

import boto3
import duckdb
from botocore.config import Config
from testbed import KMS_KEY, REPOSITORY, Gateway, Service, Testbed

# boto3 has no types.
S3 = Any

# Once a minute, a master lists one key and asks for the attributes of that object: this one.
FIRST_KEY = "-first"
KMS = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": KMS_KEY}
MAGIC_COMMITTER = {
    "spark.hadoop.fs.s3a.committer.name": "magic",
    "spark.sql.sources.commitProtocolClass": (
        "org.apache.spark.internal.io.cloud.PathOutputCommitProtocol"
    ),
    "spark.sql.parquet.output.committer.class": (
        "org.apache.spark.internal.io.cloud.BindingParquetOutputCommitter"
    ),
}


def isolate() -> None:
    """No profile, key or proxy of the user may lead a client of this process to another host."""
    for name in list(os.environ):
        if name.startswith("AWS_") or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ["AWS_CONFIG_FILE"] = os.environ["AWS_SHARED_CREDENTIALS_FILE"] = os.devnull
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"


def client(service: Service, attempts: int = 1) -> S3:
    """By default, the client does not retry, so that no failure of the gateway is hidden."""
    return boto3.client(
        "s3",
        endpoint_url=service.endpoint,
        aws_access_key_id=service.key,
        aws_secret_access_key=service.secret,
        region_name="us-east-1",
        config=Config(retries={"total_max_attempts": attempts}, signature_version="s3v4"),
    )


def new_bucket(store: S3, encryption: dict[str, str] | None = None) -> str:
    """Creates a bucket, optionally with a default encryption. Returns its name."""
    name = uuid.uuid4().hex
    store.create_bucket(Bucket=name)
    if encryption:
        rules = {"Rules": [{"ApplyServerSideEncryptionByDefault": encryption}]}
        store.put_bucket_encryption(Bucket=name, ServerSideEncryptionConfiguration=rules)
    return name


def extension_file(extension: str) -> str:
    """Returns the file of a DuckDB extension in its Python package, so no network is needed."""
    package = importlib.resources.files(f"duckdb_extension_{extension}")
    return f"{package}/extensions/v{duckdb.__version__}/{extension}.duckdb_extension"


def duckdb_with(extension: str) -> duckdb.DuckDBPyConnection:
    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    connection.load_extension(extension_file(extension))
    return connection


def duckdb_on(service: Service) -> duckdb.DuckDBPyConnection:
    connection = duckdb_with("httpfs")
    set_secret(connection, service)
    return connection


def set_secret(connection: duckdb.DuckDBPyConnection, service: Service) -> None:
    connection.sql(
        f"CREATE OR REPLACE SECRET (TYPE s3, KEY_ID '{service.key}', SECRET '{service.secret}',"
        f" ENDPOINT '{urlsplit(service.endpoint).netloc}', URL_STYLE 'path', USE_SSL false)"
    )


def s3a(service: Service, bucket: str = "") -> dict[str, str]:
    """Spark's settings for all buckets, or for one."""
    scope = f"spark.hadoop.fs.s3a.bucket.{bucket}" if bucket else "spark.hadoop.fs.s3a"
    return {
        f"{scope}.endpoint": service.endpoint,
        f"{scope}.endpoint.region": "us-east-1",
        f"{scope}.path.style.access": "true",
        f"{scope}.access.key": service.key,
        f"{scope}.secret.key": service.secret,
        # The default chain would end at the metadata service of EC2.
        f"{scope}.aws.credentials.provider": (
            "org.apache.hadoop.fs.s3a.SimpleAWSCredentialsProvider"
        ),
    }


def recipes(language: str, page: str = "clients/engines.md") -> list[str]:
    """Returns the blocks of code in a page of the manual."""
    text = (REPOSITORY / "docs" / page).read_text()
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


class Lake:
    """Its methods use the store directly, and are not counted in `requests`."""

    def __init__(self, bed: Testbed, minio: str, bucket: str = "lake") -> None:
        self.bed = bed
        self.bucket = bucket
        self.prefix = uuid.uuid4().hex
        self.store = client(Service(minio))
        self._proxy = bed.proxy(minio)
        self._uri = f"s3://{bucket}/{self.prefix}"
        self._options = (
            f"endpoint={self._proxy.endpoint}",
            "path_style=true",
            "sync=1h",
            "strict=off",
        )
        self.put(FIRST_KEY, b"")

    def serve(self, *options: str, writable: bool = True, name: str = "events") -> Gateway:
        """Starts a gateway with an empty cache."""
        write = ["write=through"] if writable else []
        return self.bed.gateway({name: self._uri}, *self._options, *write, *options)

    def serve_twice(self) -> list[Gateway]:
        return self.bed.two_gateways("events", self._uri, *self._options, "write=through")

    def put(self, key: str, content: bytes, **details: object) -> None:
        self.store.put_object(**self._place(key), Body=content, **details)

    def get(self, key: str) -> bytes:
        return self.store.get_object(**self._place(key))["Body"].read()

    def head(self, key: str) -> dict[str, Any]:
        return self.store.head_object(**self._place(key))

    def tags(self, key: str) -> dict[str, str]:
        tags = self.store.get_object_tagging(**self._place(key))["TagSet"]
        return {tag["Key"]: tag["Value"] for tag in tags}

    def keys(self, directory: str) -> list[str]:
        """Returns the keys below a directory, relative to it."""
        prefix = f"{self.prefix}/{directory}/"
        paginator = self.store.get_paginator("list_objects_v2")
        pages = paginator.paginate(Bucket=self.bucket, Prefix=prefix)
        return [key.removeprefix(prefix) for key in pages.search("Contents[].Key") if key]

    def uploads(self) -> list[str]:
        """Returns the keys of the unfinished multipart uploads."""
        uploads = self.store.list_multipart_uploads(Bucket=self.bucket).get("Uploads", [])
        return [upload["Key"] for upload in uploads if upload["Key"].startswith(self.prefix)]

    def requests(self) -> list[str]:
        """Returns what gateways have asked the store, except for health checks."""
        return [request for request in self._proxy.requests() if not self._is_health_check(request)]

    def traffic(self) -> int:
        """Returns how many bytes gateways and the store have exchanged."""
        return self._proxy.traffic()

    def read_twice[T](self, read: Callable[[], T]) -> list[T]:
        """Returns both results, after checking that only the first needed the store."""
        start = len(self.requests())
        first = read()
        cold = len(self.requests())
        assert cold > start, "the first read did not reach the store"
        second = read()
        assert self.requests()[cold:] == []
        return [first, second]

    def _place(self, key: str) -> dict[str, str]:
        return {"Bucket": self.bucket, "Key": f"{self.prefix}/{key}"}

    def _is_health_check(self, request: str) -> bool:
        query = parse_qs(urlsplit(request).query)
        is_listing = query.get("max-keys") == ["1"] and query.get("prefix") == [f"{self.prefix}/"]
        return is_listing or request == f"HEAD /{self.bucket}/{self.prefix}/{FIRST_KEY}"
