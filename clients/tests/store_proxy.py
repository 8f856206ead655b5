"""store_proxy.py PORT DELAY_MS LOG SIZES RATE: forwards connections to PORT, and prints its port.

It delays each request, and appends its time, method and target to LOG. It does not parse HTTP,
which would make it slower than the servers that are measured: S3 clients do not pipeline, so a
request line is always at the start of what a connection delivers next. In any other protocol, it
delays each block from a client, without holding up the next one.

Before it forwards a block in either direction, it appends the size of the block to SIZES.
RATE limits each direction of each connection, in bytes per second; 0 is no limit. Sizes and limit
work for any protocol.
"""

import fcntl
import math
import os
import re
import socket
import sys
import threading
import time
from contextlib import suppress
from queue import SimpleQueue

REQUEST = re.compile(rb"([A-Z]+ /\S*) HTTP/1\.1\r\n")
BLOCK = 1 << 20
BURST_SECONDS = 0.01


class Throttle:
    """Limits one direction of a connection. An idle connection saves up only one burst."""

    def __init__(self, rate: int) -> None:
        self.block = math.ceil(rate * BURST_SECONDS) or BLOCK
        self._rate = rate
        self._due = 0.0

    def wait(self, size: int) -> None:
        if self._rate:
            now = time.monotonic()
            self._due = max(self._due, now - BURST_SECONDS) + size / self._rate
            time.sleep(max(self._due - now, 0))


def forward_requests(
    client: socket.socket, store: socket.socket, delay: float, log: int, sizes: int, rate: int
) -> None:
    throttle = Throttle(rate)
    buffer = memoryview(bytearray(throttle.block))
    with suppress(OSError):
        while size := client.recv_into(buffer):
            if request := REQUEST.match(buffer[:size]):
                os.write(log, b"%f %s\n" % (time.time(), request[1]))
                time.sleep(delay)
            throttle.wait(size)
            os.write(sizes, b"%d\n" % size)
            store.sendall(buffer[:size])
    with suppress(OSError):
        store.shutdown(socket.SHUT_RDWR)


def delay_blocks(
    client: socket.socket, store: socket.socket, delay: float, sizes: int, rate: int
) -> None:
    throttle = Throttle(rate)
    # When each block is due. An empty one is the last.
    blocks: SimpleQueue[tuple[float, bytes]] = SimpleQueue()

    def deliver() -> None:
        with suppress(OSError):
            while (due := blocks.get())[1]:
                time.sleep(max(due[0] - time.monotonic(), 0))
                throttle.wait(len(due[1]))
                os.write(sizes, b"%d\n" % len(due[1]))
                store.sendall(due[1])
            store.shutdown(socket.SHUT_RDWR)

    delivery = threading.Thread(target=deliver)
    delivery.start()
    with suppress(OSError):
        while block := client.recv(BLOCK):
            blocks.put((time.monotonic() + delay, block))
    blocks.put((0, b""))
    delivery.join()


def is_http(client: socket.socket) -> bool:
    with suppress(OSError):
        return bool(REQUEST.match(client.recv(1 << 16, socket.MSG_PEEK)))
    return False


def forward_responses(store: socket.socket, client: socket.socket, sizes: int, rate: int) -> None:
    throttle = Throttle(rate)
    outlet, inlet = os.pipe()
    with suppress(OSError):
        fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, BLOCK)
    with suppress(OSError):
        while size := os.splice(store.fileno(), inlet, throttle.block):
            throttle.wait(size)
            os.write(sizes, b"%d\n" % size)
            while size:
                size -= os.splice(outlet, client.fileno(), size)
    with suppress(OSError):
        client.shutdown(socket.SHUT_RDWR)
    os.close(outlet)
    os.close(inlet)


def serve(client: socket.socket, port: int, delay: float, log: int, sizes: int, rate: int) -> None:
    with client, socket.create_connection(("127.0.0.1", port)) as store:
        for end in client, store:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        responses = threading.Thread(target=forward_responses, args=[store, client, sizes, rate])
        responses.start()
        if delay and not is_http(client):
            delay_blocks(client, store, delay, sizes, rate)
        else:
            forward_requests(client, store, delay, log, sizes, rate)
        responses.join()


def main(port: str, delay_ms: str, log: str, sizes: str, rate: str) -> None:
    files = [os.open(path, os.O_WRONLY | os.O_APPEND) for path in (log, sizes)]
    settings = int(port), int(delay_ms) / 1000, *files, int(rate)
    with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
        print(listener.getsockname()[1], flush=True)
        while True:
            threading.Thread(target=serve, args=[listener.accept()[0], *settings]).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
