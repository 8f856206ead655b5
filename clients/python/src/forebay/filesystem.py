"""The fsspec file system for `forebay://CLAIM/path`, over the mounts of the pod."""

import errno
import glob
import io
import os
import shutil
import stat
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import datetime, timezone
from typing import Any, TypeVar

# fsspec has no type information.
import fsspec  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .claims import Claims, StrPath
from .files import open_file, read_range

Info = dict[str, Any]
Paths = StrPath | list[str]
T = TypeVar("T")


class ForebayFileSystem(fsspec.AbstractFileSystem):  # type: ignore[misc]
    """Files of the claims that are mounted in this pod.

    A claim is expected at `root/CLAIM`, unless `mounts` maps its name to another directory.
    """

    protocol = "forebay"

    def __init__(
        self,
        root: StrPath = "/forebay",
        mounts: Mapping[str, StrPath] | None = None,
        **options: Any,
    ) -> None:
        super().__init__(**options)
        self._claims = Claims(root, mounts or {})

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        if isinstance(path, list):
            return [cls._strip_protocol(one) for one in path]
        return os.fspath(path).removeprefix("forebay://").strip("/")

    def _unchecked_path(self, path: str) -> str:
        """Returns the local path without a lookup. Only for hints, which follow no links."""
        claim, inside = self._claims.split(self._strip_protocol(path))
        return claim.join(inside)

    def _local(self, path: StrPath, *, follow: bool = True) -> str:
        claim, inside = self._claims.split(self._strip_protocol(path))
        return claim.resolve(inside, follow=follow)

    def _existing(self, path: StrPath, call: Callable[[str], T], *, follow: bool = True) -> T:
        """Calls a function with a local path that another node may have just created."""
        claim, inside = self._claims.split(self._strip_protocol(path))
        try:
            return call(claim.resolve(inside, follow=follow))
        except FileNotFoundError:
            if not claim.writable:
                raise
        claim.catch_up()
        return call(claim.resolve(inside, follow=follow))

    def _creating(self, path: StrPath, call: Callable[[str], T], *, follow: bool = True) -> T:
        """Calls a function with a local path, whose parents appear as in an object store."""
        local = self._local(path, follow=follow)
        try:
            return call(local)
        except FileNotFoundError:
            os.makedirs(os.path.dirname(local), exist_ok=True)
        return call(local)

    def invalidate_cache(self, path: StrPath | None = None) -> None:
        """Waits until a claim, or every claim, shows all that other nodes have published."""
        name = self._strip_protocol(path or "")
        for one in [name] if name else self._claims.mounted():
            self._claims.split(one)[0].catch_up()

    # Names

    def info(self, path: StrPath, **_: Any) -> Info:
        name = self._strip_protocol(path)
        if not name:
            return {"name": "", "size": 0, "type": "directory"}
        try:
            return _describe(name, self._existing(name, os.stat))
        except NotADirectoryError as error:
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), name) from error

    def ls(self, path: StrPath, detail: bool = True, **_: Any) -> list[Info] | list[str]:
        name = self._strip_protocol(path)
        names = self._children(name) if name else self._claims.mounted()
        if not detail:
            return names
        if not name or names == [name]:
            return [self.info(one) for one in names]
        return list(self._entries(name, names))

    def _children(self, name: str) -> list[str]:
        claim, inside = self._claims.split(name)
        if claim.writable:
            claim.catch_up()
        try:
            return [f"{name}/{child}" for child in sorted(os.listdir(claim.resolve(inside)))]
        except NotADirectoryError:
            return [self.info(name)["name"]]

    def _entries(self, directory: str, names: list[str]) -> Iterator[Info]:
        local = self._local(directory)
        for name in names:
            try:
                status = os.lstat(local + name[len(directory) :])
            except FileNotFoundError:
                continue  # Deleted since the listing.
            # Only links to files are followed, so that a walk cannot run in circles.
            if stat.S_ISLNK(status.st_mode):
                with suppress(OSError):
                    target = os.stat(self._local(name))
                    status = target if stat.S_ISREG(target.st_mode) else status
            yield _describe(name, status)

    # fsspec's own versions of the next five take any error for a missing file. An outage or a
    # missing mount would then look like a dataset with fewer files.

    def _type(self, path: StrPath) -> str | None:
        try:
            return str(self.info(path)["type"])
        except FileNotFoundError:
            return None

    def exists(self, path: StrPath, **_: Any) -> bool:
        return self._type(path) is not None

    def isdir(self, path: StrPath) -> bool:
        return self._type(path) == "directory"

    def isfile(self, path: StrPath) -> bool:
        return self._type(path) == "file"

    def walk(
        self,
        path: StrPath,
        maxdepth: int | None = None,
        topdown: bool = True,
        on_error: str | Callable[[OSError], None] | None = None,
        **options: Any,
    ) -> Iterator[tuple[str, Any, Any]]:
        on_error = on_error or _raise_unless_missing
        yield from super().walk(path, maxdepth, topdown, on_error, **options)

    def modified(self, path: StrPath) -> datetime:
        return datetime.fromtimestamp(self._existing(path, os.stat).st_mtime, timezone.utc)

    # Content

    def _open(
        self, path: str, mode: str = "rb", autocommit: bool = True, **_: Any
    ) -> io.BufferedIOBase:
        if not autocommit and mode != "rb":
            raise NotImplementedError(
                f"cannot write forebay://{path} in a transaction: write another name and move it"
            )
        access = self._existing if "r" in mode else self._creating
        return access(path, lambda local: open_file(local, mode))

    def cat_file(
        self, path: StrPath, start: int | None = None, end: int | None = None, **_: Any
    ) -> bytes:
        return self._existing(path, lambda local: read_range(local, start, end))

    def pipe_file(self, path: StrPath, value: bytes, mode: str = "overwrite", **_: Any) -> None:
        with self.open(path, _WRITE_MODES[mode]) as file:
            file.write(value)

    def put_file(
        self,
        lpath: StrPath,
        rpath: StrPath,
        callback: Any = None,
        mode: str = "overwrite",
        **_: Any,
    ) -> None:
        if os.path.isdir(lpath):
            self.makedirs(rpath, exist_ok=True)
            return
        with open(lpath, "rb") as source, self.open(rpath, _WRITE_MODES[mode]) as target:
            if callback:
                callback.set_size(os.fstat(source.fileno()).st_size)
            while block := source.read(self.blocksize):
                target.write(block)
                if callback:
                    callback.relative_update(len(block))

    def cp_file(self, path1: StrPath, path2: StrPath, **_: Any) -> None:
        if stat.S_ISDIR(self._existing(path1, os.stat).st_mode):
            self.makedirs(path2, exist_ok=True)
        else:
            source = self._local(path1)
            self._creating(path2, lambda target: shutil.copyfile(source, target))

    def touch(self, path: StrPath, truncate: bool = True, **_: Any) -> None:
        if truncate or not self.exists(path):
            self.open(path, "wb" if truncate else "ab").close()
        else:
            os.utime(self._local(path))

    # Changes of names

    def mkdir(self, path: StrPath, create_parents: bool = True, **_: Any) -> None:
        (self._creating if create_parents else self._existing)(path, os.mkdir)

    def makedirs(self, path: StrPath, exist_ok: bool = False) -> None:
        os.makedirs(self._local(path), exist_ok=exist_ok)

    def rmdir(self, path: StrPath) -> None:
        self._existing(path, os.rmdir, follow=False)

    def rm_file(self, path: StrPath) -> None:
        self._existing(path, os.unlink, follow=False)

    def rm(self, path: Paths, recursive: bool = False, maxdepth: int | None = None) -> None:
        names = self.expand_path(path, maxdepth=maxdepth)
        _refuse_whole_claims(names)
        for name in reversed(names):
            self._remove(name, maxdepth if recursive else 0)

    def _remove(self, name: str, depth: int | None) -> None:
        if not stat.S_ISDIR(self._existing(name, os.lstat, follow=False).st_mode):
            self.rm_file(name)
            return
        if depth != 0:
            for child in self._children(name):
                self._remove(child, None if depth is None else depth - 1)
        self.rmdir(name)

    def mv(
        self,
        path1: Paths,
        path2: Paths,
        recursive: bool = False,
        maxdepth: int | None = None,
        **_: Any,
    ) -> None:
        """Renames a file or directory. Patterns, lists and moves between claims are copied."""
        _refuse_whole_claims(self.expand_path(path1, maxdepth=maxdepth))
        if not isinstance(path1, list) and not isinstance(path2, list):
            path1, path2 = os.fspath(path1), os.fspath(path2)
            is_one = not glob.has_magic(path1) and not path1.endswith("/") and maxdepth is None
            if is_one and self._rename(path1, path2):
                return
        self.copy(path1, path2, recursive=recursive, maxdepth=maxdepth, on_error="raise")
        self.rm(path1, recursive=recursive, maxdepth=maxdepth)

    def _rename(self, source: str, target: str) -> bool:
        """Returns `False` if the file must be copied instead."""
        self._existing(source, os.lstat, follow=False)
        local = self._local(source, follow=False)
        if local == self._local(target, follow=False):
            return True
        if target.endswith("/") or self.isdir(target):
            target = f"{target.rstrip('/')}/{os.path.basename(local)}"
        try:
            self._creating(target, lambda new: os.rename(local, new), follow=False)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            return False
        return True


# fsspec's own "create" looks first and then writes, so two writers could both succeed.
_WRITE_MODES = {"overwrite": "wb", "create": "xb"}
_TYPES = {stat.S_IFREG: "file", stat.S_IFDIR: "directory"}


def _describe(name: str, status: os.stat_result) -> Info:
    kind = _TYPES.get(stat.S_IFMT(status.st_mode), "other")
    size = status.st_size if kind == "file" else 0
    return {"name": name, "size": size, "type": kind, "mtime": status.st_mtime}


def _raise_unless_missing(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError):
        raise error


def _refuse_whole_claims(names: list[str]) -> None:
    """A mount point cannot be removed, and the kernel would say so only once it is empty."""
    for name in names:
        if "/" not in os.path.normpath(name):
            text = "cannot remove or move a whole claim: name the files in it"
            raise PermissionError(errno.EACCES, text, f"forebay://{name}")
