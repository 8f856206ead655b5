"""The least work that a FUSE file system on two nodes needs to read or write a file."""

import os
import socket
import ssl
import sys

from sizes.pair import Pair
from testbed import Testbed

from . import file_server
from .trial import blocks

# Open and release; lookup, create, write, flush and release.
READ_REQUESTS, CREATE_REQUESTS = 2, 5


class Floor:
    def __init__(self, bed: Testbed, pair: Pair, link: int = 0) -> None:
        self._mount = str(pair.host.root)
        self._near, self._far = bed.directory("near"), bed.directory("far")
        certificates = pair.authority.issue("floor")
        command = [sys.executable, file_server.__file__, certificates, self._far]
        port = bed.start(command, r"^\d+").found
        if link:
            port = bed.proxy(f"127.0.0.1:{port}", rate=link).endpoint.rpartition(":")[2]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(certificates / "ca.crt")
        self._stream = context.wrap_socket(socket.socket(), server_hostname="127.0.0.1")
        bed.cleanup.enter_context(self._stream)
        self._stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._stream.connect(("127.0.0.1", int(port)))

    def read(self, name: str, size: int) -> None:
        """Streams a file of the far node into memory."""
        self._call_fuse(READ_REQUESTS)
        self._stream.sendall(f"get {name} {size}".encode())
        for _ in file_server.receive(self._stream, size):
            pass

    def write(self, name: str, size: int) -> None:
        """Creates a file on both nodes."""
        self._call_fuse(CREATE_REQUESTS)
        self._stream.sendall(f"put {name} {size}".encode())
        with open(f"{self._near}/{name}", "wb", buffering=0) as file:
            for block in blocks(size):
                self._stream.sendall(block)
                file.write(block)
        if self._stream.read() != file_server.STORED:
            raise ConnectionError(f"the far node of the floor did not store {name}")

    def remove(self, name: str) -> None:
        for directory in self._near, self._far:
            (directory / name).unlink()

    def _call_fuse(self, requests: int) -> None:
        """The kernel never caches this attribute, and the FUSE host has it in memory."""
        for _ in range(requests):
            os.getxattr(self._mount, "user.forebay.root")
