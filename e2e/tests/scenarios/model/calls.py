"""The calls of a random program. A descriptor has the number of the step that has opened it."""

import ctypes
import fcntl  # noqa: F401 (the steps of a program call it)
import mmap
import os
import random
import re
import socket
import stat
import struct
import zlib

os.umask(0o022)
fds = {}
heirs = []
parked = []


def noise(seed, size):
    return random.Random(seed).randbytes(size)


def shown(data):
    """Short text as it is, with dots for zeros. Otherwise size and checksum."""
    if len(data) <= 1024 and re.fullmatch(rb"[0-9,\0]*", data):
        return data.replace(b"\0", b".").decode()
    return f"{len(data)} bytes {zlib.crc32(data)}"


def summary(found):
    if stat.S_ISDIR(found.st_mode):
        return f"{found.st_mode:o}"
    return f"{found.st_size} {found.st_mode:o} {found.st_nlink}"


def cat(path):
    with open(path, "rb") as file:
        return shown(file.read())


def save(path, mode, data):
    with open(path, mode) as file:
        file.write(data)


def rename_with(flag, path, other):
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.renameat2(-100, path.encode(), -100, other.encode(), flag) != 0:
        raise OSError(ctypes.get_errno(), path)


def walk(below="."):
    found = []
    for name in sorted(os.listdir(below)):
        path = f"{below}/{name}"
        if os.path.islink(path):
            found.append((path, os.readlink(path)))
        elif os.path.isdir(path):
            found += [(path, summary(os.stat(path))), *walk(path)]
        else:
            found.append((path, summary(os.stat(path)), cat(path)))
    return found


def catch_up():
    os.getxattr(".", "user.forebay.current")


def open_as(name, path, flags):
    fds[name] = os.open(path, flags, 0o644)


def node_of(name):
    """The kernel's node behind a descriptor. A file handle has it, while `st_ino` outlasts it."""
    libc = ctypes.CDLL(None, use_errno=True)
    handle = ctypes.create_string_buffer(struct.pack("Ii", 16, 0), 24)
    mount = ctypes.c_int()
    empty_path = 0x1000
    if libc.name_to_handle_at(fds[name], b"", handle, ctypes.byref(mount), empty_path) != 0:
        raise OSError(ctypes.get_errno(), name)
    return struct.unpack_from("Q", handle, 8)[0]


def read(name, offset, size):
    return shown(os.pread(fds[name], size, offset))


def write_mapped(name, offset, data):
    data = data[: max(0, os.fstat(fds[name]).st_size - offset)]
    if data:
        with mmap.mmap(fds[name], 0) as mapping:
            mapping[offset : offset + len(data)] = data
            mapping.flush()
    return len(data)


def duplicate(name, new):
    fds[new] = os.dup(fds[name])


def close(name):
    os.close(fds.pop(name))


def park(name):
    """Closes a descriptor. An unread message keeps the kernel from releasing its file."""
    parked.append(socket.socketpair())
    socket.send_fds(parked[-1][0], [b"x"], [fds[name]])
    close(name)


def unpark():
    for end in parked.pop(0) if parked else ():
        end.close()


def fork(name, data):
    """Starts a child that inherits all descriptors. On request, it writes to one and ends."""
    listen, tell = os.pipe()
    child = os.fork()
    if child == 0:
        status = 1
        try:
            os.close(tell)
            if os.read(listen, 1):
                os.write(fds[name], data)
            status = 0
        finally:
            os._exit(status)
    os.close(listen)
    heirs.append((child, tell))


def end_heir():
    if not heirs:
        return None
    child, tell = heirs.pop(0)
    os.write(tell, b"x")
    os.close(tell)
    return os.waitpid(child, 0)[1]


def end():
    while heirs:
        end_heir()
    while parked:
        unpark()
    while fds:
        close(next(iter(fds)))
