"""store_proxy.py PORT DELAY_MS LOG SIZES: forwards connections to that port, and prints its own.

It delays each request, and appends its time, method and target to LOG. It does not parse HTTP,
which would make it slower than the servers that are measured: S3 clients do not pipeline, so a
request line is always at the start of what a connection delivers next.

Before it forwards a block in either direction, it appends the size of the block to SIZES.
"""

import fcntl
import os
import re
import socket
import sys
import threading
import time
from contextlib import suppress

REQUEST = re.compile(rb"([A-Z]+ /\S*) HTTP/1\.1\r\n")
BLOCK = 1 << 20


def forward_requests(
    client: socket.socket, store: socket.socket, delay: float, log: int, sizes: int
) -> None:
    buffer = memoryview(bytearray(BLOCK))
    with suppress(OSError):
        while size := client.recv_into(buffer):
            if request := REQUEST.match(buffer[:size]):
                os.write(log, b"%f %s\n" % (time.time(), request[1]))
                time.sleep(delay)
            os.write(sizes, b"%d\n" % size)
            store.sendall(buffer[:size])
    with suppress(OSError):
        store.shutdown(socket.SHUT_RDWR)


def forward_responses(store: socket.socket, client: socket.socket, sizes: int) -> None:
    outlet, inlet = os.pipe()
    with suppress(OSError):
        fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, BLOCK)
    with suppress(OSError):
        while size := os.splice(store.fileno(), inlet, BLOCK):
            os.write(sizes, b"%d\n" % size)
            while size:
                size -= os.splice(outlet, client.fileno(), size)
    with suppress(OSError):
        client.shutdown(socket.SHUT_RDWR)
    os.close(outlet)
    os.close(inlet)


def serve(client: socket.socket, port: int, delay: float, log: int, sizes: int) -> None:
    with client, socket.create_connection(("127.0.0.1", port)) as store:
        for end in client, store:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        responses = threading.Thread(target=forward_responses, args=[store, client, sizes])
        responses.start()
        forward_requests(client, store, delay, log, sizes)
        responses.join()


def main(port: str, delay_ms: str, log: str, sizes: str) -> None:
    files = [os.open(path, os.O_WRONLY | os.O_APPEND) for path in (log, sizes)]
    settings = int(port), int(delay_ms) / 1000, *files
    with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
        print(listener.getsockname()[1], flush=True)
        while True:
            threading.Thread(target=serve, args=[listener.accept()[0], *settings]).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
