"""Replaces a list in one step, and only if it has changed.

A warm-up unpins the files that its list lacks, so it must never see a part of one.
"""

import os
import shutil
import signal
import sys
import uuid
from contextlib import suppress

# fsspec has no type information.
import fsspec  # type: ignore[import-not-found, import-untyped, unused-ignore]

from ..filesystem import ForebayFileSystem
from ..mounted_draft import DRAFT_PREFIX
from .errors import TableError, explained

# With these, a file appears only when it is complete.
_ATOMIC_SCHEMES = ("forebay", "s3")


def show(content: bytes) -> None:
    # End quietly if the reader is `head`.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    # A failed `sys.stdout` would be flushed and reported again when Python exits.
    with (
        explained("write to standard output", "use --output"),
        open(sys.stdout.fileno(), "wb", closefd=False) as stream,
    ):
        stream.write(content)


def replace(target: str, content: bytes) -> bool:
    """Returns whether the file had to be written."""
    scheme, is_url, _ = target.partition("://")
    if is_url and scheme not in _ATOMIC_SCHEMES:
        raise TableError(f"cannot write {target}; give --output as a path, forebay:// or s3://")
    with explained(f"write {target}", "give --output a file in a writable directory or bucket"):
        if is_url:
            return _replace_object(target, content)
        return _replace_file(os.path.realpath(target), content)


def _replace_object(url: str, content: bytes) -> bool:
    scheme, _, path = url.partition("://")
    # fsspec knows `forebay://` only if this package is installed.
    filesystem = ForebayFileSystem() if scheme == "forebay" else fsspec.filesystem(scheme)
    with suppress(FileNotFoundError):
        if filesystem.cat_file(path) == content:
            return False
    filesystem.pipe_file(path, content)
    return True


def _replace_file(path: str, content: bytes) -> bool:
    if os.path.exists(path):
        # A rename would also replace a device, such as /dev/null.
        if not os.path.isfile(path):
            raise OSError("it is not a regular file")
        with open(path, "rb") as old:
            if old.read() == content:
                return False
    draft = os.path.join(os.path.dirname(path), f"{DRAFT_PREFIX}{uuid.uuid4()}")
    try:
        with open(draft, "xb") as new:
            with suppress(OSError):
                shutil.copymode(path, draft)
            new.write(content)
            new.flush()
            os.fsync(new.fileno())
        os.replace(draft, path)
    except OSError as error:
        # Its text would name the draft.
        raise OSError(error.strerror) from error
    finally:
        with suppress(OSError):
            os.unlink(draft)
    return True
