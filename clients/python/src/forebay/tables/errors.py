"""Turns the exceptions of the table libraries into messages of one line."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

_COLOR = re.compile(r"\x1b\[[\d;]*m")
_MAX_REASON_LENGTH = 400


class TableError(Exception):
    """Its message says what failed, on which object, and what to do."""


@contextmanager
def explained(action: str, advice: str) -> Iterator[None]:
    """The libraries have no common base class of errors, and deltalake raises plain `Exception`."""
    try:
        yield
    except TableError:
        raise
    except Exception as error:
        # The exceptions of Thrift have a `message`, and print all their fields.
        text = str(getattr(error, "message", None) or error) or type(error).__name__
        reason = " ".join(_COLOR.sub("", text).split())[:_MAX_REASON_LENGTH].rstrip(".")
        raise TableError(f"cannot {action}: {reason}; {advice}") from error
