"""Another endpoint of MinIO, which records headers and can make it ignore CRC32C.

Unlike store_proxy.py, it parses HTTP, and so is too slow for benchmarks.
"""

import http.client
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from testbed import KEY, SECRET

CRC32C = "x-amz-checksum-crc32c"
ALGORITHM = "x-amz-checksum-algorithm"


@dataclass
class Request:
    method: str
    path: str
    headers: dict[str, str]
    # Bytes of the body that the store has got.
    forwarded: int = 0
    status: int | None = None
    has_ended: bool = False

    @property
    def checksums(self) -> set[str]:
        ways = {
            "md5": "content-md5" in self.headers,
            "header": CRC32C in self.headers,
            "trailer": self.headers.get("x-amz-trailer") == CRC32C,
        }
        return {way for way, is_used in ways.items() if is_used}


class Relay(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, store: str, ignores_crc: bool) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.store = urlsplit(store).netloc
        self.ignores_crc = ignores_crc
        self.requests: list[Request] = []
        self.progress = threading.Condition()

    def puts(self, name: str) -> list[Request]:
        """Returns the uploads of objects and parts whose path contains `name`."""
        return [one for one in self.requests if one.method == "PUT" and name in one.path]

    def wait_for(self, condition: Callable[[], bool]) -> None:
        with self.progress:
            assert self.progress.wait_for(condition, timeout=20), self.requests[-3:]

    def notify(self) -> None:
        with self.progress:
            self.progress.notify_all()


class Handler(BaseHTTPRequestHandler):
    server: Relay

    def handle(self) -> None:
        self.raw_requestline = self.rfile.readline()
        if not self.parse_request():
            return
        headers = {name.lower(): value for name, value in self.headers.items()}
        request = Request(self.command, urlsplit(self.path).path, headers)
        self.server.requests.append(request)
        with closing(http.client.HTTPConnection(self.server.store)) as store, suppress(OSError):
            self._forward(request, store)
        request.has_ended = True
        self.server.notify()

    def _forward(self, request: Request, store: http.client.HTTPConnection) -> None:
        store.putrequest(self.command, self.path, skip_host=True, skip_accept_encoding=True)
        for name, value in self._for_store(request.headers).items():
            store.putheader(name, value)
        store.endheaders()
        while left := int(request.headers.get("content-length", 0)) - request.forwarded:
            block = self.rfile.read1(min(left, 1 << 20))
            if not block:
                # The store's response shows that it is done with the short body.
                store.sock.shutdown(socket.SHUT_WR)
                break
            store.send(block)
            request.forwarded += len(block)
            self.server.notify()
        response = store.getresponse()
        request.status = response.status
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name.lower() not in ("connection", "transfer-encoding"):
                self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response.read())

    def _for_store(self, headers: dict[str, str]) -> dict[str, str]:
        ignored = {CRC32C, ALGORITHM} & headers.keys() if self.server.ignores_crc else set()
        if not ignored:
            return headers
        request = AWSRequest(self.command, self.server.endpoint + self.path, headers)
        for name in *ignored, "authorization":
            del request.headers[name]
        SigV4Auth(Credentials(KEY, SECRET), "s3", "us-east-1").add_auth(request)
        return dict(request.headers)


@contextmanager
def relay(store: str, *, ignores_crc: bool = False) -> Iterator[Relay]:
    with Relay(store, ignores_crc) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield server
        finally:
            server.shutdown()
