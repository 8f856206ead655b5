"""Writes an object with one request, or in parts if it is large."""

import errno
import io
from contextlib import suppress
from types import TracebackType
from typing import Any
from xml.sax.saxutils import escape

from .client import Client

PART = 16 << 20
# An upload has at most 10,000 parts. Their size doubles after this many, which allows 968 GiB.
_PARTS_OF_ONE_SIZE = 2000


class Writer(io.BufferedIOBase):
    """The object appears in `close`. After an error, nothing is stored."""

    def __init__(self, client: Client, name: str, *, exclusive: bool) -> None:
        self._client = client
        self._name = name
        self._condition = {"if-none-match": "*"} if exclusive else {}
        self._buffer = bytearray()
        self._size = 0
        self._upload: dict[str, str] = {}
        self._etags: list[str] = []
        self._has_failed = False

    def writable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._size

    def write(self, data: Any) -> int:
        if self.closed:
            raise ValueError("write to closed file")
        self._refuse_after_failure()
        rest = whole = memoryview(data).cast("B")
        try:
            while len(rest) > (room := self._part_size() - len(self._buffer)):
                self._buffer += rest[:room]
                rest = rest[room:]
                self._send_part()
        except BaseException:
            self._has_failed = True
            raise
        self._buffer += rest
        self._size += len(whole)
        return len(whole)

    def close(self) -> None:
        if self.closed:
            return
        try:
            self._refuse_after_failure()
            if self._upload:
                self._send_part()
                self._complete()
            else:
                self._client.request("PUT", self._name, None, self._condition, bytes(self._buffer))
        finally:
            self._discard()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if error is None:
            self.close()
        else:
            self._discard()

    def _refuse_after_failure(self) -> None:
        if self._has_failed:
            raise OSError(errno.EIO, "an earlier write has failed", f"forebay://{self._name}")

    def _part_size(self) -> int:
        return PART << (len(self._etags) // _PARTS_OF_ONE_SIZE)

    def _send_part(self) -> None:
        if not self._upload:
            created = self._client.request("POST", self._name, {"uploads": ""}).xml()
            self._upload = {"uploadId": created.findtext("{*}UploadId", "")}
        query = {**self._upload, "partNumber": str(len(self._etags) + 1)}
        response = self._client.request("PUT", self._name, query, body=bytes(self._buffer))
        self._etags.append(response.headers["etag"])
        self._buffer.clear()

    def _complete(self) -> None:
        parts = "".join(
            f"<Part><PartNumber>{number}</PartNumber><ETag>{escape(etag)}</ETag></Part>"
            for number, etag in enumerate(self._etags, 1)
        )
        body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
        self._client.request("POST", self._name, self._upload, self._condition, body)
        self._upload = {}

    def _discard(self) -> None:
        upload, self._upload = self._upload, {}
        self._buffer.clear()
        super().close()
        if upload:
            # The error that led here is the one to report.
            with suppress(OSError):
                self._client.request("DELETE", self._name, upload)
