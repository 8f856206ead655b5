"""Finds the claim of a name of the form `CLAIM/path`: its mount, or else the gateway."""

import errno
import os
from collections.abc import Mapping

from .claim import Claim, NotMountedError
from .gateway.bucket import Bucket, list_buckets
from .gateway.client import Client
from .mounted import MountedClaim
from .mounts import MountTable

StrPath = str | os.PathLike[str]


class Claims:
    """The claims at `root/CLAIM`, those that `mounts` places elsewhere, and the gateway's."""

    def __init__(self, root: StrPath, mounts: Mapping[str, StrPath]) -> None:
        self._root = os.path.abspath(root)
        self._elsewhere = {name: os.path.abspath(place) for name, place in mounts.items()}
        self._found: dict[str, Claim] = {}
        self._client: Client | None = None

    def split(self, name: str) -> tuple[Claim, str]:
        """Splits `CLAIM/path` into the claim and the path."""
        first, _, path = name.partition("/")
        return self._found.get(first) or self._found.setdefault(first, self._find(first)), path

    def mounted(self) -> list[str]:
        """Returns the names of the claims that are mounted."""
        names = {*self._elsewhere, *(os.listdir(self._root) if os.path.isdir(self._root) else ())}
        table = MountTable()
        return [name for name in sorted(names) if table.find(os.path.realpath(self._place(name)))]

    def names(self) -> list[str]:
        """Returns the names of the claims that are mounted, or that the gateway serves."""
        client = self._gateway()
        return sorted({*self.mounted(), *(list_buckets(client) if client else ())})

    def _place(self, name: str) -> str:
        return self._elsewhere.get(name) or os.path.join(self._root, name)

    def _gateway(self) -> Client | None:
        # Not before it is needed: a pod with mounts may have these variables for another service.
        self._client = self._client or Client.from_environment()
        return self._client

    def _find(self, name: str) -> Claim:
        if name in ("", ".", ".."):
            raise PermissionError(errno.EACCES, "the path names no claim", f"forebay://{name}")
        place = self._place(name)
        directory = os.path.realpath(place)
        mount = MountTable().find(directory)
        if mount and _is_directory(directory):
            return MountedClaim(name, directory, mount.writable)
        missing = f"claim {name!r} is not mounted at {place}"
        client = self._gateway()
        if client is None:
            raise NotMountedError(
                f"{missing}: mount it there, name its mount point with the storage option"
                f" mounts={{{name!r}: DIRECTORY}}, or set AWS_ENDPOINT_URL_S3 to a gateway"
            )
        bucket = Bucket(name, client)
        try:
            bucket.check()
        except NotMountedError as error:
            raise NotMountedError(f"{missing}, and {error}") from None
        return bucket


def _is_directory(path: str) -> bool:
    """Unlike `os.path.isdir`, reports the errors of a broken mount."""
    try:
        os.stat(f"{path}/")
    except (FileNotFoundError, NotADirectoryError):
        return False
    return True
