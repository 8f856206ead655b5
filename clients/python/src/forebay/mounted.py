"""A claim that is mounted in this pod. Keeps paths inside the mount."""

import errno
import io
import itertools
import os
import shutil
import stat
from collections.abc import Callable
from contextlib import suppress

from .claim import Claim, Info
from .files import open_file, read_range
from .mounted_draft import open_draft
from .parallel import each

_TYPES = {stat.S_IFREG: "file", stat.S_IFDIR: "directory"}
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
        levels = [[path]]
        while levels[-1] and (depth is None or len(levels) <= depth):
            levels.append([it for below in each(self._unlink_files, levels[-1]) for it in below])
        for level in reversed(levels):
            each(self._rmdir_unless_gone, level)

    def catch_up(self) -> None:
        os.getxattr(self._directory, "user.forebay.current")

    def _unlink_files(self, path: str) -> list[str]:
        """Deletes the files of a directory, and returns the paths of its directories."""
        if self._writable:
            self.catch_up()
        local = self._resolve(path)
        # Other programs may be deleting the same tree.
        try:
            entries = {it.name: it.is_dir(follow_symlinks=False) for it in os.scandir(local)}
        except FileNotFoundError:
            return []
        files = [name for name, is_directory in entries.items() if not is_directory]
        for batch in itertools.batched(files, _UNLINK_NAMES):
            try:
                # The flag keeps other file systems from storing the attribute.
                names = os.fsencode("".join(f"{name}\0" for name in batch))
                os.setxattr(local, "user.forebay.unlink", names, os.XATTR_REPLACE)
            except OSError:
                # This reports the file and the reason.
                for name in batch:
                    with suppress(FileNotFoundError):
                        self.unlink(f"{path}/{name}")
        return [f"{path}/{name}" for name, is_directory in entries.items() if is_directory]

    def _rmdir_unless_gone(self, path: str) -> None:
        with suppress(FileNotFoundError):
            self.rmdir(path)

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
