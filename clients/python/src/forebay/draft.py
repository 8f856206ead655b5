"""Decides whether a file that is open for writing is published or discarded."""

import errno
import inspect
import io
from collections.abc import Callable
from contextlib import suppress
from typing import Any

# The context managers of these modules call `close` whether or not their block has failed.
_CLOSING_MODULES = ("fsspec.core", "pandas.io.common")


class Draft(io.BufferedIOBase):
    """`close` publishes the file, unless a write or the `with` block around it has failed."""

    name: str
    _has_failed = False
    _is_abandoned = False

    def abandon(self) -> None:
        """Makes `close` discard the file."""
        self._is_abandoned = True

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        if self.closed:
            raise ValueError("write to closed file")
        self._refuse_after_failure()
        view = memoryview(data)
        if not view.nbytes:
            return 0
        view = view.cast("B")
        try:
            self._write(view)
        except BaseException:
            self._has_failed = True
            raise
        return len(view)

    def close(self) -> None:
        if self.closed:
            return
        try:
            super().close()
            if not self._is_abandoned and not _is_leaving_failed_block():
                self._refuse_after_failure()
                self._publish()
        finally:
            # The error that led here is the one to report.
            with suppress(OSError):
                self._release()

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind:
            self.abandon()
        self.close()

    def _refuse_after_failure(self) -> None:
        if self._has_failed:
            raise OSError(errno.EIO, "an earlier write has failed", self.name)

    def _write(self, data: memoryview) -> None:
        raise NotImplementedError

    def _publish(self) -> None:
        raise NotImplementedError

    def _release(self) -> None:
        """Frees the resources of the file, and deletes what was not published."""
        raise NotImplementedError


class CompressedDraft(Draft):
    """Compresses into another draft, which compressors would leave to the garbage collector."""

    def __init__(self, draft: Draft, compressor: io.BufferedIOBase) -> None:
        self.name = draft.name
        self._draft = draft
        self._compressor = compressor

    def tell(self) -> int:
        return self._compressor.tell()

    def _write(self, data: memoryview) -> None:
        self._compressor.write(data)

    def _publish(self) -> None:
        self._compressor.close()
        self._draft.close()

    def _release(self) -> None:
        if not self._draft.closed:
            self._draft.abandon()
            with self._draft:
                self._compressor.close()


class TextDraft(io.TextIOWrapper):
    """Passes the failure of its `with` block on to the draft."""

    def __init__(self, draft: Any, **options: Any) -> None:
        super().__init__(draft, **options)
        self._abandon: Callable[[], None] = draft.abandon

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind:
            self._abandon()
        self.close()


def _is_leaving_failed_block() -> bool:
    """Whether the caller is an `__exit__` of `_CLOSING_MODULES` that was given an exception.

    fsspec has no hook for this. `sys.exc_info` would also discard a complete file that a program
    closes while it handles an unrelated exception.
    """
    frame = inspect.currentframe()
    while frame:
        module = frame.f_globals.get("__name__")
        if frame.f_code.co_name == "__exit__" and module in _CLOSING_MODULES:
            names, rest, _, values = inspect.getargvalues(frame)
            arguments = [*map(values.get, names), *(values[rest] if rest else ())]
            return any(isinstance(one, BaseException) for one in arguments)
        frame = frame.f_back
    return False
