"""Writes a whole file of a mount in a way that can be undone.

A new file has its final name from the start. A replacement has a temporary one, because truncating
the old file cannot be undone, and would change it under its readers.
"""

import errno
import io
import os
import shutil
import uuid
from contextlib import suppress

from .draft import Draft
from .files import open_file

# Starts the name of a replacement, also in the Hadoop jar.
DRAFT_PREFIX = ".forebay-draft-"


def open_draft(local: str, mode: str) -> io.BufferedIOBase:
    """Opens a file in a binary mode with `w` or `x`."""
    if "w" in mode and os.path.islink(local):
        local = os.path.realpath(local)
    exclusive = mode.replace("w", "x")
    try:
        return _MountedDraft(open_file(local, exclusive), local, local)
    except FileExistsError:
        if "x" in mode:
            raise
    if os.path.exists(local) and not (os.path.isfile(local) and os.access(local, os.W_OK)):
        # The kernel refuses a directory or a protected file, and a FIFO must not be replaced.
        return open_file(local, mode)
    path = f"{os.path.dirname(local)}/{DRAFT_PREFIX}{uuid.uuid4()}"
    file = open_file(path, exclusive)
    _copy_attributes(local, file.fileno())
    return _MountedDraft(file, path, local)


class _MountedDraft(Draft):
    def __init__(self, file: io.BufferedIOBase, path: str, target: str) -> None:
        self.name = target
        self.mode = "rb+" if file.readable() else "wb"
        self._file = file
        self._path = path
        self._process = os.getpid()

    def readable(self) -> bool:
        return self._file.readable()

    def seekable(self) -> bool:
        return True

    def fileno(self) -> int:
        return self._file.fileno()

    def read(self, size: int | None = -1) -> bytes:
        return self._file.read(size)

    def read1(self, size: int = -1) -> bytes:
        return self._file.read1(size)

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        return self._file.seek(offset, whence)

    def tell(self) -> int:
        return self._file.tell()

    def truncate(self, size: int | None = None) -> int:
        return self._file.truncate(size)

    def flush(self) -> None:
        # The garbage collector closes the files of a cycle in any order.
        if self.closed or not self._file.closed:
            self._file.flush()

    def _write(self, data: memoryview) -> None:
        self._file.write(data)

    def _publish(self) -> None:
        self._file.close()
        # A forked child closes its copy when it exits, while the parent may still be writing.
        if self._path == self.name or self._process != os.getpid():
            return
        try:
            os.rename(self._path, self.name)
        except OSError as error:
            if error.errno != errno.EXDEV:
                with suppress(OSError):
                    os.unlink(self._path)
                raise
            self._copy()

    def _copy(self) -> None:
        """For a store that cannot rename the file. The replacement outlives a failed copy."""
        with suppress(FileNotFoundError):
            os.unlink(self.name)
        with open_file(self._path, "rb") as source, open_draft(self.name, "xb") as target:
            _copy_attributes(self._path, target.fileno())
            shutil.copyfileobj(source, target, 1 << 20)
        os.unlink(self._path)

    def _release(self) -> None:
        if self._file.closed:
            return
        # The mount uploads nothing if the file is deleted before it is closed.
        with self._file:
            is_own = os.path.samestat(os.fstat(self.fileno()), os.lstat(self._path))
            if is_own and self._process == os.getpid():
                os.unlink(self._path)


def _copy_attributes(source: str, descriptor: int) -> None:
    # Only root may change the owner, and a draft of another node has no attributes here.
    with suppress(OSError):
        status = os.stat(source)
        os.chmod(descriptor, status.st_mode & 0o777)
        for name in os.listxattr(source):
            # The gateway's attributes describe the old content.
            if not name.startswith("user.s3."):
                os.setxattr(descriptor, name, os.getxattr(source, name))
        os.chown(descriptor, -1, status.st_gid)
        os.chown(descriptor, status.st_uid, -1)
