"""slow_link.py PORT DELAY_MS: forwards connections to PORT, and prints its own port.

Each block from a client arrives after the delay, and does not hold up the next one. So the delay
is added to each round trip, for any protocol.
"""

import os
import socket
import sys
import threading
import time
from contextlib import suppress
from queue import SimpleQueue

BLOCK = 1 << 16
# When a block is due, and its bytes. An empty one is the last.
Blocks = SimpleQueue[tuple[float, bytes]]


def deliver(blocks: Blocks, server: socket.socket) -> None:
    with suppress(OSError):
        while (due := blocks.get())[1]:
            time.sleep(max(due[0] - time.monotonic(), 0))
            server.sendall(due[1])
        server.shutdown(socket.SHUT_RDWR)


def answer(server: socket.socket, client: socket.socket) -> None:
    outlet, inlet = os.pipe()
    with suppress(OSError):
        while size := os.splice(server.fileno(), inlet, BLOCK):
            while size:
                size -= os.splice(outlet, client.fileno(), size)
        client.shutdown(socket.SHUT_RDWR)
    os.close(outlet)
    os.close(inlet)


def serve(client: socket.socket, port: int, delay: float) -> None:
    blocks: Blocks = SimpleQueue()
    with client, socket.create_connection(("127.0.0.1", port)) as server:
        for end in client, server:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threads = [
            threading.Thread(target=deliver, args=[blocks, server]),
            threading.Thread(target=answer, args=[server, client]),
        ]
        for thread in threads:
            thread.start()
        with suppress(OSError):
            while block := client.recv(BLOCK):
                blocks.put((time.monotonic() + delay, block))
        blocks.put((0, b""))
        for thread in threads:
            thread.join()


def main(port: str, delay_ms: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        print(listener.getsockname()[1], flush=True)
        while True:
            settings = [listener.accept()[0], int(port), int(delay_ms) / 1000]
            threading.Thread(target=serve, args=settings).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
