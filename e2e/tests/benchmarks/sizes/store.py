"""store.py HOST PORT: a read-only S3 server that computes its objects. Prints its port.

The bucket LABEL-D-F-S has D directories of F files of S bytes. Signatures are ignored.
`GET /_counts` returns the counters, and `GET /_delay?MS` sets the latency of all S3 requests.

It uses epoll directly and parses little, because it shares the cores with what is measured. Pods
run this file alone, so it imports only the standard library.
"""

import json
import random
import re
import select
import socket
import sys
import time
from bisect import bisect_left, bisect_right
from collections import Counter, deque
from dataclasses import dataclass
from functools import cache
from hashlib import md5
from urllib.parse import parse_qsl
from zlib import crc32

# A prime, so that a page from a wrong offset has other bytes.
PERIOD = 1_048_573
NOISE = random.Random(0).randbytes(PERIOD) * 2
VIEW = memoryview(NOISE)
INLINE_BYTES = 16 << 10
PAGE_KEYS = 1_000
KEY = re.compile(r"n(\d{8})/n\1_(\d{8})\.JPEG")
RANGE = re.compile(r"\n[Rr]ange: bytes=(\d+)-(\d*)")

Response = list[bytes | memoryview]


def is_content(data: bytes | memoryview, seed: int, offset: int = 0) -> bool:
    """Whether an object has this data, of at most PERIOD bytes, at the offset."""
    return NOISE.startswith(data, (seed + offset) % PERIOD)


@dataclass(frozen=True)
class Bucket:
    """A sorted sequence of keys like those of ImageNet."""

    label: str
    directories: int
    files: int
    size: int = 4096

    @property
    def name(self) -> str:
        return f"{self.label}-{self.directories}-{self.files}-{self.size}"

    def __len__(self) -> int:
        return self.directories * self.files

    def __getitem__(self, index: int) -> str:
        return f"{stem(index // self.files)}{str(index % self.files).zfill(8)}.JPEG"

    def __contains__(self, key: str) -> bool:
        found = KEY.fullmatch(key)
        return found is not None and int(found[1]) < self.directories and int(found[2]) < self.files

    def seed(self, key: str) -> int:
        """Returns the number that determines the content of an object."""
        return crc32((self.label + key).encode())

    def sample(self, count: int) -> list[str]:
        """Returns distinct keys in a shuffled order, which is the same in each run."""
        return [self[n] for n in random.Random(0).sample(range(len(self)), min(count, len(self)))]


@cache
def stem(directory: int) -> str:
    return f"n{directory:08}/n{directory:08}_"


@cache
def bucket_named(name: str) -> Bucket | None:
    found = re.fullmatch(r"(.+)-(\d+)-(\d+)-(\d+)", name)
    return Bucket(found[1], *map(int, found.groups()[1:])) if found else None


def listing(bucket: Bucket, query: dict[str, str]) -> str:
    prefix = query.get("prefix", "")
    after = query.get("continuation-token") or query.get("start-after", "")
    start = max(bisect_left(bucket, prefix), bisect_right(bucket, after))
    end = bisect_left(bucket, prefix + "\x7f")
    by_directory = bool(query.get("delimiter")) and "/" not in prefix
    # A directory is represented by its last key, after which the next page starts.
    step = bucket.files if by_directory else 1
    matches = range(start - start % step + step - 1, end, step)
    keys = [bucket[n] for n in matches[: min(int(query.get("max-keys", PAGE_KEYS)), PAGE_KEYS)]]
    if by_directory:
        names = (key.partition("/")[0] for key in keys)
        rows = [f"<CommonPrefixes><Prefix>{name}/</Prefix></CommonPrefixes>" for name in names]
    else:
        shared = f"<Size>{bucket.size}</Size><LastModified>2024-01-01T00:00:00Z</LastModified>"
        rows = [
            f'<Contents><Key>{key}</Key><ETag>"{md5(key.encode()).hexdigest()}"</ETag>'
            f"{shared}</Contents>"
            for key in keys
        ]
    truncated = 0 < len(keys) < len(matches)
    if truncated:
        rows.append(f"<NextContinuationToken>{keys[-1]}</NextContinuationToken>")
    return (
        f"<ListBucketResult><KeyCount>{len(keys)}</KeyCount>"
        f"<IsTruncated>{str(truncated).lower()}</IsTruncated>{''.join(rows)}</ListBucketResult>"
    )


def document(status: str, body: str = "") -> Response:
    return [f"HTTP/1.1 {status}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()]


@dataclass(slots=True)
class Connection:
    stream: socket.socket
    unsent: Response
    received: bytes = b""
    blocked: bool = False


class Server:
    def __init__(self, listener: socket.socket) -> None:
        self._listener = listener
        self._poller = select.epoll()
        self._connections: dict[int, Connection] = {}
        self._delayed: deque[tuple[float, Connection]] = deque()
        self._delay = 0.0
        self._counts: Counter[str] = Counter()

    def run(self) -> None:
        self._poller.register(self._listener, select.EPOLLIN)
        while True:
            timeout = max(self._delayed[0][0] - time.monotonic(), 0) if self._delayed else None
            for descriptor, _ in self._poller.poll(timeout):
                connection = self._connections.get(descriptor)
                if connection is None:
                    self._accept()
                elif connection.blocked:
                    self._send(connection)
                else:
                    self._receive(connection)
            while self._delayed and self._delayed[0][0] <= time.monotonic():
                self._send(self._delayed.popleft()[1])

    def _accept(self) -> None:
        stream = self._listener.accept()[0]
        stream.setblocking(False)
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._connections[stream.fileno()] = Connection(stream, [])
        self._poller.register(stream, select.EPOLLIN)

    def _close(self, connection: Connection) -> None:
        self._connections.pop(connection.stream.fileno(), None)
        connection.stream.close()

    def _receive(self, connection: Connection) -> None:
        try:
            data = connection.stream.recv(8192)
        except OSError:
            data = b""
        if not data:
            self._close(connection)
            return
        connection.received += data
        # S3 clients do not pipeline.
        if b"\r\n\r\n" in connection.received:
            connection.unsent = self._answer(connection.received.decode("latin-1"))
            connection.received = b""
            if self._delay:
                self._delayed.append((time.monotonic() + self._delay, connection))
            else:
                self._send(connection)

    def _send(self, connection: Connection) -> None:
        unsent = connection.unsent
        try:
            while unsent:
                sent = connection.stream.send(unsent[0])
                if sent < len(unsent[0]):
                    unsent[0] = unsent[0][sent:]
                    break
                del unsent[0]
        except BlockingIOError:
            pass
        except OSError:
            self._close(connection)
            return
        if connection.blocked != bool(unsent):
            connection.blocked = bool(unsent)
            self._poller.modify(connection.stream, select.EPOLLOUT if unsent else select.EPOLLIN)

    def _answer(self, request: str) -> Response:
        method, _, rest = request.partition(" /")
        path, _, query = rest.partition(" ")[0].partition("?")
        name, _, key = path.partition("/")
        if method not in ("GET", "HEAD"):
            return document("403 Forbidden\r\nConnection: close")
        if (bucket := bucket_named(name)) is None:
            return self._control(name, query)
        if method == "GET" and not key:
            self._counts["LIST"] += 1
            return document("200 OK", listing(bucket, dict(parse_qsl(query))))
        self._counts[method] += 1
        if key not in bucket:
            return document("404 Not Found" if key else "200 OK")
        return self._object(bucket, key, request)

    def _control(self, name: str, query: str) -> Response:
        if name == "_delay":
            self._delay = int(query) / 1000
        elif name != "_counts":
            return document("404 Not Found")
        return document("200 OK", json.dumps(self._counts))

    def _object(self, bucket: Bucket, key: str, request: str) -> Response:
        start, end, status = 0, bucket.size, "200 OK"
        if wanted := RANGE.search(request):
            start, end = int(wanted[1]), min(int(wanted[2] or end) + 1, end)
            if start >= end:
                return document("416 Range Not Satisfiable")
            status = f"206 Partial Content\r\nContent-Range: bytes {start}-{end - 1}/{bucket.size}"
        length = end - start
        head = (
            f"HTTP/1.1 {status}\r\nContent-Length: {length}\r\n"
            f'ETag: "{md5(key.encode()).hexdigest()}"\r\n'
            "Last-Modified: Mon, 01 Jan 2024 00:00:00 GMT\r\n\r\n"
        ).encode()
        if request.startswith("HEAD"):
            return [head]
        self._counts["bytes"] += length
        at = (bucket.seed(key) + start) % PERIOD
        if length <= INLINE_BYTES:
            return [head + VIEW[at : at + length]]
        return [head, *(VIEW[at : at + min(left, PERIOD)] for left in range(length, 0, -PERIOD))]


def main(host: str, port: str) -> None:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.create_server((host, int(port)), family=family, backlog=4096) as listener:
        print(listener.getsockname()[1], flush=True)
        Server(listener).run()


if __name__ == "__main__":
    main(*sys.argv[1:])
