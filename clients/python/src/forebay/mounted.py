"""A claim that is mounted in this pod. Keeps paths inside the mount."""

import errno
import io
import os
import shutil
import stat
from collections.abc import Callable
from contextlib import suppress

from .claim import Claim, Info
from .files import open_file, read_range
from .mounted_draft import open_draft

_TYPES = {stat.S_IFREG: "file", stat.S_IFDIR: "directory"}
# Up to this many files of a directory are not worth a second listing.
_FEW_FILES = 4
# Names of 255 bytes, each with its NUL, then fill the 64 KiB of an extended attribute.
_UNLINK_NAMES = 256


class MountedClaim(Claim):
    """Its paths are relative to `directory`, which contains no links."""

    def __init__(self, name: str, directory: str, writable: bool) -> None:
        super().__init__(name)
        self._directory = directory
        self._writable = writable

    def join(self, path: str) -> str:
        """Returns the local path without looking at the mount, so links are not checked."""
        self._refuse_dots(path)
        return f"{self._directory}/{path}"

    def info(self, path: str) -> Info:
        try:
            return _describe(self._existing(path, os.stat))
        except NotADirectoryError as error:
            raise self._error(errno.ENOENT, path) from error

    def children(self, path: str) -> list[str]:
        if self._writable:
            self.catch_up()
        return os.listdir(self._resolve(path))

    def entries(self, path: str) -> dict[str, Info]:
        names, local = self.children(path), self._resolve(path)
        entries = {}
        for name in names:
            try:
                status = os.lstat(f"{local}/{name}")
            except FileNotFoundError:
                continue  # Deleted since the listing.
            # Only links to files are followed, so that a walk cannot run in circles.
            if stat.S_ISLNK(status.st_mode):
                with suppress(OSError):
                    target = os.stat(self._resolve(f"{path}/{name}"))
                    status = target if stat.S_ISREG(target.st_mode) else status
            entries[name] = _describe(status)
        return entries

    def is_link(self, path: str) -> bool:
        return os.path.islink(self._resolve(path, follow=False))

    def open(self, path: str, mode: str) -> io.BufferedIOBase:
        access = self._existing if "r" in mode else self._creating
        opener = open_draft if "w" in mode or "x" in mode else open_file
        return access(path, lambda local: opener(local, mode))

    def read(self, path: str, start: int | None, end: int | None) -> bytes:
        return self._existing(path, lambda local: read_range(local, start, end))

    def copy(self, path: str, other: Claim, target: str) -> bool:
        if not isinstance(other, MountedClaim):
            return False
        source, local = self._resolve(path), other._resolve(target)
        if os.path.exists(local) and os.path.samefile(source, local):
            raise shutil.SameFileError(f"cannot copy forebay://{self.name}/{path} to itself")
        if any(
            os.path.exists(one) and stat.S_ISFIFO(os.stat(one).st_mode) for one in (source, local)
        ):
            raise shutil.SpecialFileError(f"cannot copy {source} to {local}: one is a named pipe")
        # `shutil.copyfile` would leave half a file after a failure.
        return False

    def rename(self, path: str, other: Claim, target: str) -> bool:
        if not isinstance(other, MountedClaim):
            return False
        self._existing(path, os.lstat, follow=False)
        source = self._resolve(path, follow=False)
        try:
            other._creating(target, lambda local: os.rename(source, local), follow=False)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            return False
        return True

    def touch(self, path: str) -> None:
        os.utime(self._resolve(path))

    def mkdir(self, path: str, *, parents: bool, exist_ok: bool = False) -> None:
        if parents:
            os.makedirs(self._resolve(path), exist_ok=exist_ok)
        else:
            self._existing(path, os.mkdir)

    def rmdir(self, path: str) -> None:
        self._existing(path, os.rmdir, follow=False)

    def unlink(self, path: str) -> None:
        self._existing(path, os.unlink, follow=False)

    def remove(self, path: str, depth: int | None) -> None:
        if not stat.S_ISDIR(self._existing(path, os.lstat, follow=False).st_mode):
            self.unlink(path)
            return
        # Other programs may be deleting the same tree.
        with suppress(FileNotFoundError):
            if depth != 0:
                for child in self._unlink_files(path):
                    with suppress(FileNotFoundError):
                        self.remove(f"{path}/{child}", None if depth is None else depth - 1)
            self.rmdir(path)

    def catch_up(self) -> None:
        os.getxattr(self._directory, "user.forebay.current")

    def _unlink_files(self, path: str) -> list[str]:
        """Asks the FUSE host to delete a directory's files in batches. Returns what is left."""
        if self._writable:
            self.catch_up()
        local = self._resolve(path)
        entries = list(os.scandir(local))
        files = [entry.name for entry in entries if not entry.is_dir(follow_symlinks=False)]
        if len(files) <= _FEW_FILES:
            return [entry.name for entry in entries]
        # After a failure, `unlink` reports the file and the reason.
        with suppress(OSError):
            for start in range(0, len(files), _UNLINK_NAMES):
                names = "".join(f"{name}\0" for name in files[start : start + _UNLINK_NAMES])
                # The flag keeps other file systems from storing the attribute.
                os.setxattr(local, "user.forebay.unlink", os.fsencode(names), os.XATTR_REPLACE)
        return self.children(path)

    def _existing[T](self, path: str, call: Callable[[str], T], *, follow: bool = True) -> T:
        """Calls a function with a local path that another node may have just created."""
        try:
            return call(self._resolve(path, follow=follow))
        except FileNotFoundError:
            if not self._writable:
                raise
        self.catch_up()
        return call(self._resolve(path, follow=follow))

    def _creating[T](self, path: str, call: Callable[[str], T], *, follow: bool = True) -> T:
        """Calls a function with a local path, whose parents appear as in an object store."""
        local = self._resolve(path, follow=follow)
        try:
            return call(local)
        except FileNotFoundError:
            os.makedirs(os.path.dirname(local), exist_ok=True)
        return call(local)

    def _resolve(self, path: str, *, follow: bool = True) -> str:
        """Returns the local path, unless a link leads out of the claim.

        Without `follow`, the last name may be any link, for calls that act on the link itself.
        """
        local = self.join(path)
        checked = local if follow else local.rpartition("/")[0]
        if self._has_link(checked):
            target = os.path.realpath(checked)
            if not f"{target}/".startswith(f"{self._directory}/"):
                raise self._error(errno.EACCES, path, "a link leaves the claim")
        return local

    def _has_link(self, local: str) -> bool:
        # Several times faster than `realpath`, and the kernel needs no attributes to answer.
        while len(local) > len(self._directory):
            try:
                os.readlink(local)
            except OSError as error:
                if error.errno not in (errno.EINVAL, errno.ENOENT, errno.ENOTDIR):
                    raise
                local = local.rpartition("/")[0]
            else:
                return True
        return False


def _describe(status: os.stat_result) -> Info:
    kind = _TYPES.get(stat.S_IFMT(status.st_mode), "other")
    info = {"size": 0, "type": kind, "mtime": status.st_mtime}
    if kind == "file":
        # `ukey` hashes this. A store's times are in seconds, but its new version is a new inode.
        info |= {"size": status.st_size, "ino": status.st_ino, "ctime": status.st_ctime}
    return info
