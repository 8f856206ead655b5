"""Reads the test hub's repositories from disk. Changes take effect on the next request.

Each repository is a directory ROOT/{models,datasets}/ORG/NAME:

    commits/COMMIT/   the files of a commit (40 hex digits); may be a symlink
    refs/REVISION     the commit of a revision, such as refs/main or refs/refs/pr/1
    gated             optional: the token required to download files
    private           optional: the token required to see the repository
    moved             optional: the new ORG/NAME
"""

import functools
import hashlib
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

LFS_THRESHOLD = 1 << 20
MASKED_HASH = "*" * 64


@dataclass
class HubError(Exception):
    status: int
    message: str
    code: str | None = None


def child(directory: Path, path: str) -> Path:
    if path.startswith("/") or ".." in path.split("/") or "\0" in path:
        raise HubError(400, "invalid path")
    return directory / path


def blob_id(content: bytes) -> str:
    return hashlib.sha1(b"blob %d\0" % len(content) + content).hexdigest()


@functools.cache
def hashes(file: Path, size: int, _changed_ns: int) -> dict[str, Any]:
    if size <= LFS_THRESHOLD:
        return {"oid": blob_id(file.read_bytes())}
    with file.open("rb") as stream:
        digest = hashlib.file_digest(stream, "sha256").hexdigest()
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{digest}\nsize {size}\n"
    return {
        "oid": blob_id(pointer.encode()),
        "lfs": {"oid": digest, "size": size, "pointerSize": len(pointer)},
        "xetHash": hashlib.sha256(digest.encode()).hexdigest(),
    }


def describe(tree: Path, file: Path, masked: bool = False) -> dict[str, Any]:
    """Returns the listing entry of a file or directory."""
    path = str(file.relative_to(tree))
    if file.is_dir():
        return {"type": "directory", "oid": blob_id(bytes(file)), "size": 0, "path": path}
    stat = file.stat()
    entry: dict[str, Any] = {"type": "file", "size": stat.st_size, "path": path}
    entry |= hashes(file.resolve(), stat.st_size, stat.st_ctime_ns)
    if masked and "lfs" in entry:
        entry |= {"lfs": entry["lfs"] | {"oid": MASKED_HASH}, "xetHash": MASKED_HASH}
    return entry


def walk(directory: Path, recursive: bool) -> Iterator[Path]:
    for path in sorted(directory.iterdir()):
        yield path
        if recursive and path.is_dir():
            yield from walk(path, recursive)


@dataclass
class Repository:
    """A repository as seen by a client with the given Authorization header."""

    directory: Path
    authorization: str | None

    def read(self, name: str) -> str | None:
        file = child(self.directory, name)
        return file.read_text().strip() if file.is_file() else None

    def denies(self, restriction: str) -> bool:
        token = self.read(restriction)
        return token is not None and self.authorization != f"Bearer {token}"

    def check_visible(self) -> None:
        if self.directory.is_dir() and not self.denies("private"):
            return
        if self.authorization:
            raise HubError(404, "no such repository", "RepoNotFound")
        raise HubError(401, "authentication is required")

    def check_gate(self) -> None:
        if self.denies("gated"):
            raise HubError(403 if self.authorization else 401, "access is restricted", "GatedRepo")

    def tree(self, revision: str) -> Path:
        commit = self.read(f"refs/{revision}") or revision
        tree = self.directory / "commits" / commit
        if not re.fullmatch("[0-9a-f]{40}", commit) or not tree.is_dir():
            raise HubError(404, "no such revision", "RevisionNotFound")
        return tree
