"""The calls of a random program. A descriptor has the number of the step that has opened it."""

import ctypes
import fcntl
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


def byte_lock(name, command, kind, byte):
    answer = fcntl.fcntl(fds[name], command, struct.pack("hhqqi4x", kind, 0, byte, 1, 0))
    return struct.unpack_from("h", answer)[0]


def same_file(name, kind, others):
    """Another descriptor whose locks exclude this one. Each locks the byte with its number."""
    locked = (
        it
        for it in others
        if byte_lock(name, fcntl.F_OFD_GETLK, fcntl.F_WRLCK, it) != fcntl.F_UNLCK
    )
    same = next(locked, "")
    byte_lock(name, fcntl.F_OFD_SETLK, kind, name)
    return same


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
