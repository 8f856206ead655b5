"""Keeps thousands of connections busy with GETs from one thread, and verifies every byte.

A connection has one request at a time, and ends with its first error. At the end of the run, each
reads its last response at full speed and closes, which lets a server admit those that wait.
"""

import os
import select
import socket
import time
from collections import Counter, deque
from dataclasses import dataclass, field

from .store import is_content

# Connections that are opened, or events that are handled, before the next look at the clock.
BATCH = 256
DRAIN_SECONDS = 300
SLOW_READ_BYTES = 32 << 10
SLOW_READ_SECONDS = 2
# Linux searches long for a free port once one address has used half of them.
SOURCE_ADDRESSES = 16


@dataclass(frozen=True)
class Target:
    request: bytes
    seed: int
    size: int


@dataclass
class Tally:
    # Connections with a successful response header before the end of the run.
    admitted: int = 0
    # Connections with a complete response.
    served: int = 0
    seconds: float = 0
    header_seconds: list[float] = field(default_factory=list)
    response_seconds: list[float] = field(default_factory=list)
    errors: Counter[str] = field(default_factory=Counter)


@dataclass(slots=True)
class Connection:
    stream: socket.socket
    target: Target
    # The time of the first request includes that of connecting.
    started: float
    head: bytes = b""
    # The position in the body; None while the header is incomplete.
    offset: int | None = None
    responses: int = 0


class Traffic:
    def __init__(self, port: int, seconds: float, slow: bool) -> None:
        self._port, self._slow = port, slow
        self._start = time.monotonic()
        self._end = self._start + seconds
        self._poller = select.epoll()
        self._connections: dict[int, Connection] = {}
        self._paused: deque[tuple[float, Connection]] = deque()
        self._buffer = memoryview(bytearray(512 << 10))
        self._tally = Tally()

    def run(self, targets: list[Target]) -> Tally:
        """Opens one connection for each target."""
        try:
            for number, target in enumerate(targets):
                self._connect(number, target)
                if number % BATCH == 0:
                    self._poll(0)
            while self._connections and time.monotonic() < self._end + DRAIN_SECONDS:
                self._poll(0.02)
            self._tally.seconds = time.monotonic() - self._start
        finally:
            for connection in list(self._connections.values()):
                self._close(connection, f"unfinished {DRAIN_SECONDS} s after the run")
            self._poller.close()
        return self._tally

    def _connect(self, number: int, target: Target) -> None:
        stream = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        self._connections[stream.fileno()] = Connection(stream, target, time.monotonic())
        if self._slow:
            # With loopback's large segments, socket buffers would absorb most of a response.
            stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1460)
            stream.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SLOW_READ_BYTES)
        stream.bind((f"127.0.0.{2 + number % SOURCE_ADDRESSES}", 0))
        stream.connect_ex(("127.0.0.1", self._port))
        self._poller.register(stream, select.EPOLLOUT)

    def _poll(self, timeout: float) -> None:
        while self._paused and self._paused[0][0] <= time.monotonic():
            self._poller.register(self._paused.popleft()[1].stream, select.EPOLLIN)
        for descriptor, events in self._poller.poll(timeout, BATCH):
            connection = self._connections[descriptor]
            try:
                if events & select.EPOLLOUT:
                    connection.stream.sendall(connection.target.request)
                    self._poller.modify(descriptor, select.EPOLLIN)
                else:
                    self._receive(connection)
            except OSError as error:
                self._close(connection, os.strerror(error.errno) if error.errno else str(error))

    def _receive(self, connection: Connection) -> None:
        now, target = time.monotonic(), connection.target
        slow = self._slow and now < self._end
        size = connection.stream.recv_into(self._buffer, SLOW_READ_BYTES if slow else 0)
        if not size:
            raise OSError("closed by the server")
        body = self._buffer[:size]
        if connection.offset is None:
            body = self._take_head(connection, body, now)
        if connection.offset is None:
            return
        offset, connection.offset = connection.offset, connection.offset + len(body)
        if connection.offset > target.size or not is_content(body, target.seed, offset):
            raise OSError("wrong bytes")
        if connection.offset == target.size:
            self._complete(connection, now)
        elif slow:
            self._poller.unregister(connection.stream)
            self._paused.append((now + SLOW_READ_SECONDS, connection))

    def _take_head(self, connection: Connection, data: memoryview, now: float) -> memoryview:
        """Returns the part of the data that belongs to the body."""
        received = connection.head + data
        end = received.find(b"\r\n\r\n")
        if end < 0:
            connection.head = received
            return data[:0]
        if not received.startswith(b"HTTP/1.1 200"):
            raise OSError(received.splitlines()[0].decode("latin-1").removeprefix("HTTP/1.1 "))
        connection.head, connection.offset = b"", 0
        self._tally.header_seconds.append(now - connection.started)
        self._tally.admitted += connection.responses == 0 and now < self._end
        return memoryview(received)[end + 4 :]

    def _complete(self, connection: Connection, now: float) -> None:
        self._tally.response_seconds.append(now - connection.started)
        self._tally.served += connection.responses == 0
        connection.responses += 1
        if now < self._end:
            connection.started, connection.offset = now, None
            connection.stream.sendall(connection.target.request)
        else:
            self._close(connection)

    def _close(self, connection: Connection, error: str = "") -> None:
        if error:
            self._tally.errors[error] += 1
        del self._connections[connection.stream.fileno()]
        connection.stream.close()
