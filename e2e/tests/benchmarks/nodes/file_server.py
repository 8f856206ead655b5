"""file_server.py CERTIFICATES DIRECTORY: sends and stores files over TLS. Prints its port.

It serves one connection. A request is a TLS record `get NAME SIZE` or `put NAME SIZE`.
"""

import os
import socket
import ssl
import sys
from collections.abc import Iterator

BUFFER = memoryview(bytearray(1 << 20))
STORED = b"+"


def receive(stream: ssl.SSLSocket, size: int) -> Iterator[memoryview]:
    """Yields the next `size` bytes in blocks, each of which overwrites the previous one."""
    for left in range(size, 0, -len(BUFFER)):
        block = empty = BUFFER[:left]
        while empty:
            length = stream.read(len(empty), empty)
            if not length:
                raise ConnectionError("the connection of the floor was closed")
            empty = empty[length:]
        yield block


def serve(stream: ssl.SSLSocket) -> None:
    while request := stream.read():
        method, name, size = request.split()
        if method == b"get":
            with open(name, "rb", buffering=0) as file:
                for _ in range(0, int(size), len(BUFFER)):
                    stream.sendall(BUFFER[: file.readinto(BUFFER)])
        else:
            with open(name, "wb", buffering=0) as file:
                file.writelines(receive(stream, int(size)))
            stream.sendall(STORED)


def main(certificates: str, directory: str) -> None:
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(f"{certificates}/tls.crt", f"{certificates}/tls.key")
    # Workers use AES-128. With TLS 1.3, Python offers no choice and takes the slower AES-256.
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("ECDHE+AES128+AESGCM")
    os.chdir(directory)
    with context.wrap_socket(socket.create_server(("127.0.0.1", 0)), server_side=True) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        print(listener.getsockname()[1], flush=True)
        serve(listener.accept()[0])


if __name__ == "__main__":
    main(*sys.argv[1:])
