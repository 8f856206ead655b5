"""A claim as a bucket of the gateway: files are objects, and directories are prefixes."""

import errno
import io
import shutil
from collections.abc import Iterator
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from urllib.parse import quote, unquote_plus

from ..claim import Claim, Info
from .client import Client
from .reader import Reader, byte_range
from .writer import Writer

MAX_KEY_BYTES = 1024
_MAX_HINTS = 1024
_MAX_COPY_BYTES = 5 << 30
_DIRECTORY: Info = {"size": 0, "type": "directory"}


def list_buckets(client: Client) -> list[str]:
    buckets = client.request("GET", "").xml().iterfind("{*}Buckets/{*}Bucket")
    return [bucket.findtext("{*}Name", "") for bucket in buckets]


class Bucket(Claim):
    def __init__(self, name: str, client: Client) -> None:
        super().__init__(name)
        self._client = client

    def check(self) -> None:
        """Raises `NotMountedError` if the gateway lacks the bucket."""
        # Unlike a HEAD, this request is refused with a reason.
        self._client.request("GET", self.name, {"location": ""})

    def key(self, path: str) -> str:
        """Reads the path as a mount would."""
        self._refuse_dots(path)
        return "/".join(part for part in path.split("/") if part not in ("", "."))

    def ahead(self, keys: list[bytes]) -> None:
        for start in range(0, len(keys), _MAX_HINTS):
            lines = "".join(f"{quote(key)}\n" for key in keys[start : start + _MAX_HINTS])
            self._client.request("POST", self.name, {"forebay-ahead": ""}, body=lines.encode())

    def info(self, path: str) -> Info:
        if found := self._find(path):
            return found
        raise self._error(errno.ENOENT, path)

    def entries(self, path: str) -> dict[str, Info]:
        listed = dict(self._list(path, {"delimiter": "/"}))
        if not listed and self.key(path):
            raise self._error(errno.ENOTDIR if self._file(path) else errno.ENOENT, path)
        return {name.rstrip("/"): info for name, info in listed.items() if name}

    def is_link(self, path: str) -> bool:
        return False

    def open(self, path: str, mode: str) -> io.BufferedIOBase:
        name = self._object(path)
        if mode == "rb":
            return Reader(self._client, name)
        if mode not in ("wb", "xb"):
            raise self._error(errno.EOPNOTSUPP, path, f"mode {mode!r} needs a mount of the claim")
        if mode == "xb" and self._find(path):
            raise self._error(errno.EEXIST, path)
        return Writer(self._client, name, exclusive=mode == "xb")

    def read(self, path: str, start: int | None, end: int | None) -> bytes:
        if not start and end is None:
            return self._client.request("GET", self._object(path)).body
        start = start or 0
        if start >= 0 and (end is None or end > start):
            response = self._client.request("GET", self._object(path), None, byte_range(start, end))
            return b"" if response.status == 416 else response.body
        with Reader(self._client, self._object(path)) as file:
            start, end, _ = slice(start, end).indices(file.size)
            file.seek(start)
            return file.read(max(end - start, 0))

    def copy(self, path: str, other: Claim, target: str) -> bool:
        if not isinstance(other, Bucket):
            return False
        source, name = self._object(path), other._object(target)
        if source == name:
            raise shutil.SameFileError(f"cannot copy forebay://{name} to itself")
        if self.info(path)["size"] > _MAX_COPY_BYTES:
            return False
        self._client.request("PUT", name, headers={"x-amz-copy-source": quote(source)})
        return True

    def rename(self, path: str, other: Claim, target: str) -> bool:
        return other is self and self.key(path) == self.key(target) and bool(self.info(path))

    def touch(self, path: str) -> None:
        """The time of an object changes only with its content."""

    def mkdir(self, path: str, *, parents: bool, exist_ok: bool = False) -> None:
        if found := self._find(path):
            if not exist_ok or found["type"] == "file":
                raise self._error(errno.EEXIST, path)
            return
        if not parents:
            self.info(self.key(path).rpartition("/")[0])
        self._client.request("PUT", f"{self._object(path)}/")

    def rmdir(self, path: str) -> None:
        if self._file(path):
            raise self._error(errno.ENOTDIR, path)
        self._remove_directory(path, 0)

    def unlink(self, path: str) -> None:
        if self.info(path)["type"] == "directory":
            raise self._error(errno.EISDIR, path)
        self._client.request("DELETE", self._object(path))

    def remove(self, path: str, depth: int | None) -> None:
        if self._file(path):
            self._client.request("DELETE", self._object(path))
        else:
            self._remove_directory(path, depth)

    def catch_up(self) -> None:
        """The gateway does that for each request to a writable bucket."""

    def _remove_directory(self, path: str, depth: int | None) -> None:
        directory, names = self._object(path), set()
        for name, _ in self._list(path, {}):
            parts = name.rstrip("/").split("/") if name else []
            if depth is not None and len(parts) > depth:
                raise self._error(errno.ENOTEMPTY, path)
            # A directory that was created on purpose is listed only once it is empty.
            names |= {name, *(f"{'/'.join(parts[:end])}/" for end in range(1, len(parts)))}
        if not names:
            raise self._error(errno.ENOENT, path)
        files = {name for name in names if name and not name.endswith("/")}
        prefix = self.key(path)
        self._client.delete(self.name, [f"{prefix}/{name}" for name in sorted(files)])
        # A batch has no order, and a directory must be empty when it is deleted.
        for name in sorted({"", *names} - files, reverse=True):
            self._client.request("DELETE", f"{directory}/{name}")

    def _find(self, path: str) -> Info | None:
        if not self.key(path):
            return _DIRECTORY
        if file := self._file(path):
            return file
        return _DIRECTORY if any(self._list(path, {"delimiter": "/", "max-keys": "1"})) else None

    def _file(self, path: str) -> Info | None:
        try:
            headers = self._client.request("HEAD", self._object(path)).headers
        except FileNotFoundError:
            return None
        modified = parsedate_to_datetime(headers["last-modified"])
        return _describe(headers["content-length"], modified, headers.get("etag", ""))

    def _list(self, path: str, options: dict[str, str]) -> Iterator[tuple[str, Info]]:
        """Yields the keys and prefixes below a directory, without the path of that directory."""
        prefix = f"{self.key(path)}/".lstrip("/")
        query = {"list-type": "2", "encoding-type": "url", "prefix": prefix, **options}
        while True:
            page = self._client.request("GET", self.name, query).xml()
            for entry in page.iterfind("{*}Contents"):
                # To the second, like the response to a HEAD.
                modified = datetime.fromisoformat(entry.findtext("{*}LastModified", "")[:19])
                etag = entry.findtext("{*}ETag", "")
                info = _describe(entry.findtext("{*}Size", ""), modified, etag)
                yield unquote_plus(entry.findtext("{*}Key", ""))[len(prefix) :], info
            for entry in page.iterfind("{*}CommonPrefixes/{*}Prefix"):
                yield unquote_plus(entry.text or "")[len(prefix) :], _DIRECTORY
            if page.findtext("{*}IsTruncated") != "true":
                return
            query["continuation-token"] = page.findtext("{*}NextContinuationToken", "")

    def _object(self, path: str) -> str:
        # With an empty key, the request would act on the bucket.
        if key := self.key(path):
            return f"{self.name}/{key}"
        raise self._error(errno.EISDIR, path)


def _describe(size: str, modified: datetime, etag: str) -> Info:
    mtime = modified.replace(tzinfo=UTC).timestamp()
    # `ukey` hashes this, and only the ETag shows a change within a second.
    return {"size": int(size), "type": "file", "mtime": mtime, "etag": etag.strip('"')}
