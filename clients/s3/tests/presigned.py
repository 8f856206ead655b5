"""A fast S3 client for benchmarks, which sends presigned requests for the bucket `lake`."""

import http.client
import os
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from urllib.parse import urlsplit

from lake import S3

BUFFER_BYTES = 256 << 10


def presign(s3: S3, operation: str, key: str, **parameters: object) -> str:
    """URLs are signed before the clock starts, because boto3 is slower than the servers."""
    return s3.generate_presigned_url(operation, {"Bucket": "lake", "Key": key, **parameters})


def connect(url: str) -> http.client.HTTPConnection:
    return http.client.HTTPConnection(urlsplit(url).netloc)


def target_of(url: str) -> str:
    return urlsplit(url)._replace(scheme="", netloc="").geturl()


def exchange(
    connection: http.client.HTTPConnection, method: str, url: str, body: bytes | None = None
) -> http.client.HTTPMessage:
    connection.request(method, target_of(url), body)
    response = connection.getresponse()
    assert response.status == 200, f"{method} {url}: {response.status} {response.read()}"
    buffer = bytearray(min(response.length or 1, BUFFER_BYTES))
    while response.readinto(buffer):
        pass
    assert not response.length, f"{method} {url}: the response is short"
    return response.headers


def transfer(
    method: str, urls: list[str], connections: int, body: bytes | None = None
) -> list[str]:
    """Sends one request for each URL, and returns the ETags."""
    etags, waiting = {}, iter(urls)

    def work(_: int) -> None:
        with closing(connect(urls[0])) as connection:
            for url in waiting:
                etags[url] = exchange(connection, method, url, body)["etag"]

    with ThreadPoolExecutor(connections) as threads:
        list(threads.map(work, range(connections)))
    return [etags[url] for url in urls]


def puts_per_second(s3: S3, count: int, size: int, connections: int) -> float:
    directory, body = uuid.uuid4().hex, os.urandom(size)
    urls = [presign(s3, "put_object", f"{directory}/{n}") for n in range(count)]
    start = time.perf_counter()
    transfer("PUT", urls, connections, body)
    return count / (time.perf_counter() - start)
