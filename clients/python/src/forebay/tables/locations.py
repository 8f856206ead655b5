"""Turns the locations in a table's metadata into the lines of a list."""

import logging
import os
import re
from collections.abc import Iterable

from .errors import TableError

_HADOOP_S3 = re.compile(r"^s3[an]://")

_log = logging.getLogger(__name__)


def canonical(location: str) -> str:
    """Returns a URI with `://`. Hadoop writes `file:/path`, and other libraries a plain path."""
    if location.startswith("file:/"):
        return f"file:///{location.removeprefix('file:').lstrip('/')}"
    return location if "://" in location else f"file://{os.path.abspath(location)}"


def lines(locations: Iterable[str], relative_to: str | None) -> list[str]:
    """Sorts them, so that the same files always give the same list."""
    uris = set(map(canonical, locations))
    unwritable = {uri for uri in uris if "\n" in uri or "\r" in uri}
    if unwritable:
        _log.warning(
            "left out %d names with a line break, such as %r", len(unwritable), min(unwritable)
        )
    uris -= unwritable
    if relative_to is None:
        return sorted(uris)
    prefix = _HADOOP_S3.sub("s3://", canonical(relative_to)).removesuffix("/") + "/"
    return sorted(_relative(uri, prefix) for uri in uris)


def _relative(uri: str, prefix: str) -> str:
    comparable = _HADOOP_S3.sub("s3://", uri)
    if not comparable.startswith(prefix):
        raise TableError(f"{uri} is not below {prefix}; correct or remove --relative-to")
    return comparable.removeprefix(prefix)
