"""The fsspec file system for `forebay://CLAIM/path`, over the pod's mounts or the gateway."""

import errno
import glob
import io
import os
import shutil
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack
from datetime import UTC, datetime
from typing import Any

# fsspec has no type information.
import fsspec  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .blocks import BlockReader
from .claim import Claim, Info
from .claims import Claims, StrPath
from .draft import CompressedDraft, Draft, TextDraft
from .mounted_draft import DRAFT_PREFIX
from .move import Move, removable
from .parallel import Pair, each_pair, planned

Paths = StrPath | list[str]


class ForebayFileSystem(fsspec.AbstractFileSystem):  # type: ignore[misc]
    """Files of the claims that are mounted in this pod, or that the gateway serves.

    A claim is expected at `root/CLAIM`, unless `mounts` maps its name to another directory.
    Without a mount there, it is a bucket of the gateway that `AWS_ENDPOINT_URL_S3` names.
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

    def _split(self, path: StrPath) -> tuple[Claim, str]:
        return self._claims.split(self._strip_protocol(path))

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
        claim, inside = self._claims.split(name)
        return {"name": name, **claim.info(inside)}

    def ls(self, path: StrPath, detail: bool = True, **_: Any) -> list[Info] | list[str]:
        name = self._strip_protocol(path)
        if not name:
            names = self._claims.names()
            return [self.info(one) for one in names] if detail else names
        claim, inside = self._claims.split(name)
        try:
            if not detail:
                return [f"{name}/{child}" for child in _listed(claim.children(inside))]
            entries = claim.entries(inside)
        except NotADirectoryError:
            file = self.info(name)
            return [file] if detail else [name]
        return [{"name": f"{name}/{child}", **entries[child]} for child in _listed(entries)]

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
        info = self.info(path)
        if "mtime" not in info:
            raise IsADirectoryError(errno.EISDIR, "only a mount has times of directories", path)
        return datetime.fromtimestamp(info["mtime"], UTC)

    # Content

    def open(
        self,
        path: StrPath,
        mode: str = "rb",
        block_size: int | None = None,
        cache_options: Any = None,
        compression: str | None = None,
        **options: Any,
    ) -> Any:
        # Only `blockcache::`, which calls `_open` directly, needs a file with a cache of fsspec.
        options.pop("cache_type", None)
        if "w" not in mode and "x" not in mode:
            return super().open(path, mode, block_size, cache_options, compression, **options)
        # The wrappers of fsspec would hide a failed `with` block from the draft.
        compression = fsspec.core.get_compression(self._strip_protocol(path), compression)
        text = {key: options[key] for key in ("encoding", "errors", "newline") if key in options}
        file = super().open(path, f"{mode.replace('t', '').replace('b', '')}b", **options)
        is_draft = isinstance(file, Draft)
        with ExitStack() as on_failure:
            on_failure.enter_context(file)
            if compression:
                compressor = fsspec.compression.compr[compression](file, mode=mode[0])
                file = CompressedDraft(file, compressor) if is_draft else compressor
                on_failure.enter_context(file)
            if "b" not in mode:
                file = (TextDraft if is_draft else io.TextIOWrapper)(file, **text)
            on_failure.pop_all()
        return file

    def _open(
        self,
        path: str,
        mode: str = "rb",
        autocommit: bool = True,
        block_size: int | None = None,
        cache_type: str | None = None,
        **_: Any,
    ) -> io.BufferedIOBase:
        if not autocommit and mode != "rb":
            raise NotImplementedError(
                f"cannot write forebay://{path} in a transaction: write another name and move it"
            )
        claim, inside = self._split(path)
        file = claim.open(inside, mode)
        return BlockReader(self, path, file, block_size) if cache_type and mode == "rb" else file

    def cat_file(
        self, path: StrPath, start: int | None = None, end: int | None = None, **_: Any
    ) -> bytes:
        claim, inside = self._split(path)
        return claim.read(inside, start, end)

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
        claim, inside = self._split(path1)
        if claim.info(inside)["type"] == "directory":
            self.makedirs(path2, exist_ok=True)
        elif not claim.copy(inside, *self._split(path2)):
            with self.open(path1) as source, self.open(path2, "wb") as target:
                shutil.copyfileobj(source, target, self.blocksize)

    def touch(self, path: StrPath, truncate: bool = True, **_: Any) -> None:
        claim, inside = self._split(path)
        if truncate:
            self.open(path, "wb").close()
            return
        try:
            self.open(path, "xb").close()
        except FileExistsError:
            claim.touch(inside)

    # Several files

    def get(
        self,
        rpath: Paths,
        lpath: Paths,
        recursive: bool = False,
        callback: Any = fsspec.callbacks.DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **options: Any,
    ) -> None:
        get = fsspec.AbstractFileSystem.get
        pairs = planned(get, self, rpath, lpath, recursive, maxdepth=maxdepth)
        _transfer(self.get_file, pairs, callback, options)

    def put(
        self,
        lpath: Paths,
        rpath: Paths,
        recursive: bool = False,
        callback: Any = fsspec.callbacks.DEFAULT_CALLBACK,
        maxdepth: int | None = None,
        **options: Any,
    ) -> None:
        put = fsspec.AbstractFileSystem.put
        pairs = planned(put, self, lpath, rpath, recursive, maxdepth=maxdepth)
        _transfer(self.put_file, pairs, callback, options)

    def copy(
        self,
        path1: Paths,
        path2: Paths,
        recursive: bool = False,
        maxdepth: int | None = None,
        on_error: str | None = None,
        **_: Any,
    ) -> None:
        def copy_file(source: str, target: str) -> None:
            try:
                self.cp_file(source, target)
            except FileNotFoundError:
                if on_error == "raise" or (on_error is None and not recursive):
                    raise

        copy = fsspec.AbstractFileSystem.copy
        each_pair(copy_file, planned(copy, self, path1, path2, recursive, maxdepth))

    # Changes of names

    def mkdir(self, path: StrPath, create_parents: bool = True, **_: Any) -> None:
        claim, inside = self._split(path)
        claim.mkdir(inside, parents=create_parents)

    def makedirs(self, path: StrPath, exist_ok: bool = False) -> None:
        claim, inside = self._split(path)
        claim.mkdir(inside, parents=True, exist_ok=exist_ok)

    def rmdir(self, path: StrPath) -> None:
        claim, inside = self._split(path)
        claim.rmdir(inside)

    def rm_file(self, path: StrPath) -> None:
        claim, inside = self._split(path)
        claim.unlink(inside)

    def rm(self, path: Paths, recursive: bool = False, maxdepth: int | None = None) -> None:
        names = sorted(removable(self.expand_path(path, maxdepth=maxdepth)))
        named = set(
            self._strip_protocol([path] if isinstance(path, str | os.PathLike) else list(path))
        )
        for name in reversed(names):
            claim, inside = self._claims.split(name)
            # As in fsspec, the matches of a pattern are the first level.
            depth = maxdepth - 1 if maxdepth and name not in named else maxdepth
            try:
                claim.remove(inside, depth if recursive else 0)
            except FileNotFoundError:
                # In a bucket, a directory disappears with its last file.
                if not any(other.startswith(f"{name}/") for other in names):
                    raise

    def mv(
        self,
        path1: Paths,
        path2: Paths,
        recursive: bool = False,
        maxdepth: int | None = None,
        **_: Any,
    ) -> None:
        """Renames a file or directory within a mount. Everything else is copied and deleted."""
        source = path1 if isinstance(path1, list) else os.fspath(path1)
        target = path2 if isinstance(path2, list) else os.fspath(path2)
        if isinstance(source, str) and not glob.has_magic(source):
            removable([self._strip_protocol(source)])
            is_one = not source.endswith("/") and maxdepth is None
            if is_one and isinstance(target, str) and self._rename(source, target):
                return
        Move(self, source, target, recursive, maxdepth).run(self._is_link)

    def _is_link(self, name: str) -> bool:
        claim, inside = self._claims.split(name)
        return claim.is_link(inside)

    def _rename(self, source: str, target: str) -> bool:
        """Returns `False` if the file must be copied instead."""
        claim, inside = self._split(source)
        is_other = self._split(target) != (claim, inside)
        if is_other and (target.endswith("/") or self.isdir(target)):
            target = f"{target.rstrip('/')}/{os.path.basename(inside)}"
        return claim.rename(inside, *self._split(target))


# fsspec's own "create" looks first and then writes, so two writers could both succeed.
_WRITE_MODES = {"overwrite": "wb", "create": "xb"}


def _transfer(
    one_file: Callable[..., None], pairs: list[Pair], callback: Any, options: dict[str, Any]
) -> None:
    counting = threading.Lock()

    def transfer(source: str, target: str) -> None:
        with callback.branched(source, target) as child:
            one_file(source, target, callback=child, **options)
        with counting:
            callback.relative_update()

    callback.set_size(len(pairs))
    each_pair(transfer, pairs)


def _listed(names: Iterable[str]) -> list[str]:
    return sorted(name for name in names if not name.startswith(DRAFT_PREFIX))


def _raise_unless_missing(error: OSError) -> None:
    if not isinstance(error, FileNotFoundError):
        raise error
