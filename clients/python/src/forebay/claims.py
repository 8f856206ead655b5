"""Maps names of the form `CLAIM/path` to paths in the claim's mount, and keeps them inside it."""

import errno
import os
from collections.abc import Mapping

from .mounts import MountTable

StrPath = str | os.PathLike[str]


class NotMountedError(OSError):
    """A claim has no mount. Not a `FileNotFoundError`, which libraries take for "no data yet"."""


class Claim:
    """A mounted claim. Its paths are relative to `directory`, which contains no links."""

    def __init__(self, name: str, directory: str, writable: bool) -> None:
        self.name = name
        self.directory = directory
        self.writable = writable

    def join(self, path: str) -> str:
        """Returns the local path without looking at the mount, so links are not checked."""
        if ".." in path and ".." in path.split("/"):
            raise PermissionError(errno.EACCES, "'..' is not allowed", self._url(path))
        return f"{self.directory}/{path}"

    def resolve(self, path: str, *, follow: bool = True) -> str:
        """Returns the local path, unless a link leads out of the claim.

        Without `follow`, the last name may be any link, for calls that act on the link itself.
        """
        local = self.join(path)
        checked = local if follow else local.rpartition("/")[0]
        if self._has_link(checked):
            target = os.path.realpath(checked)
            if not f"{target}/".startswith(f"{self.directory}/"):
                raise PermissionError(errno.EACCES, "a link leaves the claim", self._url(path))
        return local

    def catch_up(self) -> None:
        """Waits until the mount shows everything that other nodes have published."""
        try:
            os.getxattr(self.directory, "user.forebay.current")
        except OSError as error:
            # A FUSE host of version 0.2 lacks the attribute.
            if error.errno != errno.ENODATA:
                raise

    def _has_link(self, local: str) -> bool:
        # Several times faster than `realpath`, and the kernel needs no attributes to answer.
        while len(local) > len(self.directory):
            try:
                os.readlink(local)
            except OSError as error:
                if error.errno not in (errno.EINVAL, errno.ENOENT, errno.ENOTDIR):
                    raise
                local = local.rpartition("/")[0]
            else:
                return True
        return False

    def _url(self, path: str) -> str:
        return f"forebay://{self.name}/{path}"


class Claims:
    """The claims at `root/CLAIM`, and those that `mounts` places elsewhere."""

    def __init__(self, root: StrPath, mounts: Mapping[str, StrPath]) -> None:
        self._root = os.path.abspath(root)
        self._elsewhere = {name: os.path.abspath(place) for name, place in mounts.items()}
        self._found: dict[str, Claim] = {}

    def split(self, name: str) -> tuple[Claim, str]:
        """Splits `CLAIM/path` into the claim and the path."""
        first, _, path = name.partition("/")
        return self._found.get(first) or self._find(first), path

    def mounted(self) -> list[str]:
        """Returns the names of the claims that are mounted."""
        names = {*self._elsewhere, *(os.listdir(self._root) if os.path.isdir(self._root) else ())}
        table = MountTable()
        return [name for name in sorted(names) if table.find(os.path.realpath(self._place(name)))]

    def _place(self, name: str) -> str:
        return self._elsewhere.get(name) or os.path.join(self._root, name)

    def _find(self, name: str) -> Claim:
        if name in ("", ".", ".."):
            raise PermissionError(errno.EACCES, "the path names no claim", f"forebay://{name}")
        place = self._place(name)
        directory = os.path.realpath(place)
        mount = MountTable().find(directory)
        if mount is None or not _is_directory(directory):
            raise NotMountedError(
                f"claim {name!r} is not mounted at {place}: mount it there, or name its mount"
                f" point with the storage option mounts={{{name!r}: DIRECTORY}}"
            )
        claim = self._found[name] = Claim(name, directory, mount.writable)
        return claim


def _is_directory(path: str) -> bool:
    """Unlike `os.path.isdir`, reports the errors of a broken mount."""
    try:
        os.stat(f"{path}/")
    except (FileNotFoundError, NotADirectoryError):
        return False
    return True
