"""Sends signed requests to the gateway, retries them, and turns refusals into `OSError`."""

import errno
import http.client
import os
import random
import ssl
import time
import uuid
import weakref
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import quote, urlsplit
from xml.etree import ElementTree

from ..claim import NotMountedError
from .signing import Signer

# The longest pause before each attempt, in seconds. The first retry is immediate, because the
# usual cause is an idle connection that the gateway has closed.
_PAUSES = (0, 0, 0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4)
# A copy of 5 GiB may be answered only when the store has finished it.
_TIMEOUT_SECONDS = 300
_MAX_DELETE_KEYS = 1000
_TRANSIENT_STATUSES = (500, 502, 503, 504)
_TRANSIENT_CODES = ("ConditionalRequestConflict", "InternalError", "RequestTimeout", "SlowDown")
# For errors that follow the status 200. Without a code, the response was cut short.
_STATUS_OF_CODE = {
    "": 500,
    "AccessDenied": 403,
    "InsufficientStorage": 507,
    "InvalidArgument": 400,
    "InvalidRequest": 400,
    "NoSuchKey": 404,
    "NotImplemented": 501,
    "PreconditionFailed": 412,
    "ServiceUnavailable": 503,
}
_ERRNO_OF_STATUS = {
    400: errno.EINVAL,
    403: errno.EACCES,
    404: errno.ENOENT,
    412: errno.ESTALE,
    501: errno.EOPNOTSUPP,
    507: errno.ENOSPC,
}


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def xml(self) -> ElementTree.Element:
        try:
            # Blanks keep the connection of a slow request alive.
            return ElementTree.fromstring(self.body.lstrip())
        except ElementTree.ParseError as error:
            raise OSError(errno.EIO, f"the gateway's response is not XML: {error}") from None


class Client:
    """Can be shared by threads, and inherited by a child process."""

    def __init__(self, endpoint: str, signer: Signer) -> None:
        url = urlsplit(endpoint)
        if url.scheme not in ("http", "https") or not url.hostname or url.path.strip("/"):
            raise ValueError(f"AWS_ENDPOINT_URL_S3 is {endpoint!r}: use http[s]://HOST[:PORT]")
        self._endpoint = endpoint
        self._host = url.netloc
        self._signer = signer
        self._tls = None
        if url.scheme == "https":
            self._tls = ssl.create_default_context(cafile=os.environ.get("AWS_CA_BUNDLE"))
        # Without a lock, which a fork could copy while it is held. `append` and `pop` are atomic.
        self._idle: list[tuple[int, http.client.HTTPConnection]] = []
        weakref.finalize(self, _close, self._idle)

    @classmethod
    def from_environment(cls) -> "Client | None":
        """Returns `None` if the environment names no gateway."""
        endpoint = os.environ.get("AWS_ENDPOINT_URL_S3")
        if not endpoint:
            return None
        key_id, secret = map(os.environ.get, ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"))
        if not key_id or not secret:
            text = f"no key for the gateway {endpoint}: set AWS_ACCESS_KEY_ID and"
            raise PermissionError(errno.EACCES, f"{text} AWS_SECRET_ACCESS_KEY")
        return cls(endpoint, Signer(key_id, secret, os.environ.get("AWS_REGION") or "us-east-1"))

    def request(
        self,
        method: str,
        name: str,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
    ) -> Response:
        """Sends a request for `BUCKET/key`. Returns a success, or 416 for a range past the end."""
        path = f"/{quote(name)}"
        query = {key: quote(value, safe="") for key, value in (query or {}).items()}
        pairs = "&".join(f"{key}={value}" if value else key for key, value in query.items())
        target = f"{path}?{pairs}" if pairs else path
        headers = {"host": self._host, **(headers or {})}
        if method in ("PUT", "POST"):
            # By this, the gateway recognizes the retry of a conditional write that has succeeded.
            headers["amz-sdk-invocation-id"] = str(uuid.uuid4())
        has_result = "x-amz-copy-source" in headers or (
            method == "POST" and ("uploadId" in query or "delete" in query)
        )
        for pause in _PAUSES:
            if pause:
                time.sleep(random.SystemRandom().uniform(pause / 2, pause))
            signed = self._signer.sign(method, path, query, headers, body)
            try:
                response = self._exchange(method, target, signed, body)
            except (OSError, http.client.HTTPException) as error:
                # The other idle connections are as old, and each would use up an attempt.
                _close(self._idle)
                text = f"no response from the gateway {self._endpoint}: {error!r}"
                failure = OSError(errno.EIO, text, f"forebay://{name}")
                if isinstance(error, ssl.SSLCertVerificationError | TimeoutError):
                    break
                continue
            if _is_success(method, response, has_result):
                return response
            code, message = _reason(response)
            status = _STATUS_OF_CODE.get(code, 200) if response.status == 200 else response.status
            failure = self._refusal(name, headers, status, code, message)
            if not _is_transient(status, code):
                break
        raise failure

    def delete(self, bucket: str, keys: list[str]) -> None:
        """Deletes objects in any order, with `DeleteObjects` where possible."""
        # XML cannot carry most control characters.
        batched = [key for key in keys if key.isprintable()]
        for start in range(0, len(batched), _MAX_DELETE_KEYS):
            self._delete_batch(bucket, batched[start : start + _MAX_DELETE_KEYS])
        for key in keys:
            if not key.isprintable():
                self.request("DELETE", f"{bucket}/{key}")

    def _delete_batch(self, bucket: str, keys: list[str]) -> None:
        document = ElementTree.Element("Delete")
        ElementTree.SubElement(document, "Quiet").text = "true"
        for key in keys:
            ElementTree.SubElement(ElementTree.SubElement(document, "Object"), "Key").text = key
        body = ElementTree.tostring(document, encoding="utf-8")
        result = self.request("POST", bucket, {"delete": ""}, body=body).xml()
        for error in result.iterfind("{*}Error"):
            name, code = f"{bucket}/{error.findtext('{*}Key')}", error.findtext("{*}Code", "")
            status = _STATUS_OF_CODE.get(code, 200)
            # The gateway refuses only once to delete a version that its client has not seen.
            if not _is_transient(status, code):
                raise self._refusal(name, {}, status, code, error.findtext("{*}Message", ""))
            self.request("DELETE", name)

    def _exchange(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes
    ) -> Response:
        connection = self._connection()
        try:
            try:
                connection.request(method, target, body or None, headers)
            except (BrokenPipeError, ConnectionResetError):
                # The gateway may have refused the request without reading its body.
                if connection.sock is None:
                    raise
            answer = connection.getresponse()
            response = Response(answer.status, answer.headers, answer.read())
        except BaseException:
            connection.close()
            raise
        self._idle.append((os.getpid(), connection))
        return response

    def _connection(self) -> http.client.HTTPConnection:
        while True:
            try:
                owner, connection = self._idle.pop()
            except IndexError:
                break
            if owner == os.getpid():
                return connection
            # Closes only this process's descriptor, so the parent can go on using its own.
            connection.close()
        if self._tls:
            return http.client.HTTPSConnection(
                self._host, timeout=_TIMEOUT_SECONDS, context=self._tls
            )
        return http.client.HTTPConnection(self._host, timeout=_TIMEOUT_SECONDS)

    def _refusal(
        self, name: str, headers: Mapping[str, str], status: int, code: str, message: str
    ) -> OSError:
        if code == "NoSuchBucket":
            bucket = name.partition("/")[0]
            return NotMountedError(f"the gateway {self._endpoint} has no bucket {bucket!r}")
        number = _ERRNO_OF_STATUS.get(status, errno.EIO)
        if code == "NoSuchUpload":
            number = errno.EIO
        elif status == 412 and "if-none-match" in headers:
            number = errno.EEXIST
        text = f"{os.strerror(number)} ({status} {code}: {message})" if code else None
        return OSError(number, text or f"{os.strerror(number)} ({status})", f"forebay://{name}")


def _is_transient(status: int, code: str) -> bool:
    return status in _TRANSIENT_STATUSES or code in _TRANSIENT_CODES


def _is_success(method: str, response: Response, has_result: bool) -> bool:
    # Copies, multipart uploads and batches of deletions can fail after the status was sent.
    if has_result:
        try:
            return response.status == 200 and response.xml().tag.endswith("Result")
        except OSError:
            return False
    if method in ("PUT", "POST") and b"<Error>" in response.body:
        return False
    return 200 <= response.status < 300 or response.status == 416


def _reason(response: Response) -> tuple[str, str]:
    """Returns S3's error code and message. A response to HEAD, or of a proxy, has neither."""
    try:
        error = response.xml()
    except OSError:
        return "", ""
    return error.findtext("{*}Code", ""), error.findtext("{*}Message", "")


def _close(idle: list[tuple[int, http.client.HTTPConnection]]) -> None:
    with suppress(IndexError):
        while True:
            idle.pop()[1].close()
