"""Writes an object with one request, or in parts if it is large."""

from xml.sax.saxutils import escape

from ..draft import Draft
from .client import Client

PART = 16 << 20
# An upload has at most 10,000 parts. Their size doubles after this many, which allows 968 GiB.
_PARTS_OF_ONE_SIZE = 2000


class Writer(Draft):
    """The object appears in `close`. After an error, nothing is stored."""

    def __init__(self, client: Client, name: str, *, exclusive: bool) -> None:
        self.name = f"forebay://{name}"
        self._client = client
        self._name = name
        self._condition = {"if-none-match": "*"} if exclusive else {}
        self._buffer = bytearray()
        self._size = 0
        self._upload: dict[str, str] = {}
        self._etags: list[str] = []

    def tell(self) -> int:
        return self._size

    def _write(self, data: memoryview) -> None:
        rest = data
        while len(rest) > (room := self._part_size() - len(self._buffer)):
            self._buffer += rest[:room]
            rest = rest[room:]
            self._send_part()
        self._buffer += rest
        self._size += len(data)

    def _publish(self) -> None:
        if self._upload:
            self._send_part()
            self._complete()
        else:
            self._client.request("PUT", self._name, None, self._condition, bytes(self._buffer))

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

    def _release(self) -> None:
        self._buffer.clear()
        if self._upload:
            self._client.request("DELETE", self._name, self._upload)
