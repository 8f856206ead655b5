"""Moves files by copying them, and deletes exactly those that were copied."""

import errno
import glob
import os
import uuid
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any

# fsspec has no type information.
import fsspec  # type: ignore[import-not-found, import-untyped, unused-ignore]

from .parallel import each, each_pair, planned


class Move:
    """The plan of one `mv`. Creating it changes nothing."""

    def __init__(
        self,
        fs: Any,
        source: str | list[str],
        target: str | list[str],
        recursive: bool,
        maxdepth: int | None,
    ) -> None:
        self._fs = fs
        self._pairs: dict[tuple[str, str], None] = {}
        self._named = {self._name(one) for one in _as_list(source)}
        if isinstance(source, list) and isinstance(target, list):
            if len(source) != len(target):
                raise ValueError(f"cannot move {len(source)} sources to {len(target)} targets")
            # fsspec takes two lists literally, and would copy a directory without its files.
            self._roots = removable(self._named)
            for old, new in zip(map(self._name, source), map(self._name, target), strict=True):
                below = fs.find(old, maxdepth, withdirs=True) if recursive else []
                for name in [old, *below]:
                    self._add(name, new + name.removeprefix(old))
        else:
            self._roots = removable(map(self._name, fs.expand_path(source, maxdepth=maxdepth)))
            copy = fsspec.AbstractFileSystem.copy
            for old, new in planned(copy, fs, source, target, recursive, maxdepth):
                self._add(old, new)
            if not self._pairs and not any(map(glob.has_magic, self._named)):
                code = errno.ENOTEMPTY if fs.ls(source) else errno.EISDIR
                raise OSError(code, "nothing to move: check `recursive` and `maxdepth`", source)
        self._sources = {old: fs.info(old) for old, _ in self._pairs}
        self._files = {old for old, info in self._sources.items() if info["type"] != "directory"}
        self._check(_as_list(target))

    def run(self, is_link: Callable[[str], bool]) -> None:
        self._require_apart()
        each_pair(self._fs.cp_file, list(self._pairs))
        for name in self._files:
            if self._fs.info(name) != self._sources[name]:
                raise OSError(errno.ESTALE, "the file has changed while it was moved", name)
        parents = {up for name in self._sources for up in _parents(name) if self._is_moved(up)}
        directories = parents | (self._sources.keys() - self._files)
        links = set(filter(is_link, directories))
        # A link is deleted in place of the files that were copied through it.
        names = sorted(self._files | (links & parents))
        each(self._fs.rm_file, (name for name in names if links.isdisjoint(_parents(name))))
        for name in sorted(directories - links, reverse=True):
            if links.isdisjoint(_parents(name)):
                self._remove_directory(name)

    def _name(self, path: str) -> str:
        # `normpath` would hide a `..` from the claim, which refuses it.
        parts = self._fs._strip_protocol(path).split("/")
        return "/".join(part for part in parts if part not in ("", "."))

    def _add(self, old: str, new: str) -> None:
        self._pairs[self._name(old), self._name(new)] = None

    def _is_moved(self, name: str) -> bool:
        return not self._roots.isdisjoint([name, *_parents(name)])

    def _check(self, targets: list[str]) -> None:
        for new in [*map(self._name, targets), *(new for _, new in self._pairs)]:
            if self._is_moved(new):
                raise OSError(errno.EINVAL, "the target is part of what is moved", new)
        origins: dict[str, str] = {}
        for old, new in self._pairs:
            first = origins.setdefault(new, old)
            if first != old and not self._files.isdisjoint([first, old]):
                raise OSError(errno.EINVAL, f"{first} and {old} have the same target", new)

    def _require_apart(self) -> None:
        """Two claims may show one directory. Then the copy would be deleted with its source."""
        apart: set[tuple[str, str]] = set()
        for old, new in self._pairs:
            (source, name), (target, new_name) = os.path.split(old), os.path.split(new)
            is_across = old.partition("/")[0] != new.partition("/")[0] and name == new_name
            if not is_across or (source, target) in apart or not self._fs.isfile(new):
                continue
            # Unlike a file, a directory shows elsewhere at once in every write mode.
            probe = f".forebay-move-{uuid.uuid4().hex}"
            self._fs.mkdir(f"{target}/{probe}")
            try:
                if self._fs.exists(f"{source}/{probe}"):
                    raise OSError(errno.EINVAL, f"the target is another name of {old}", new)
            finally:
                with suppress(FileNotFoundError):
                    self._fs.rmdir(f"{target}/{probe}")
            apart.add((source, target))

    def _remove_directory(self, name: str) -> None:
        try:
            self._fs.rmdir(name)
        except FileNotFoundError:
            pass  # In a bucket, a directory disappears with its last file.
        except OSError as error:
            # A pattern with `maxdepth` asks for only some files of a directory.
            if error.errno != errno.ENOTEMPTY or name in self._named or name in self._sources:
                raise


def removable(names: Iterable[str]) -> set[str]:
    """Returns the names, unless one of them is a whole claim."""
    unique = set(names)
    for name in unique:
        # A mount point cannot be removed, and the kernel would say so only once it is empty.
        if "/" not in os.path.normpath(name):
            text = "cannot remove or move a whole claim: name the files in it"
            raise PermissionError(errno.EACCES, text, f"forebay://{name}")
    return unique


def _parents(name: str) -> Iterator[str]:
    while name := name.rpartition("/")[0]:
        yield name


def _as_list(paths: str | list[str]) -> list[str]:
    return paths if isinstance(paths, list) else [paths]
