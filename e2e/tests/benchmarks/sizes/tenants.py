"""Gives each bucket of a gateway its own access key, and signs requests with it."""

import hashlib
import hmac
import subprocess
import time
from urllib.parse import urlencode

from .store import Bucket


def secret(bucket: Bucket) -> str:
    return f"test-secret-{bucket.label}"


def field(number: int, value: str | bytes) -> bytes:
    """Encodes a string or a message as a field of Protocol Buffers."""
    data = value.encode() if isinstance(value, str) else value
    assert len(data) < 128, "the length must fit into one byte"
    return bytes([number << 3 | 2, len(data)]) + data


def announce(master: str, buckets: list[Bucket]) -> None:
    """Sends the message GatewayAccess as the operator does, because no command sets keys."""
    message = b""
    for bucket in buckets:
        key = field(1, bucket.label) + field(2, secret(bucket))
        window = field(1, bucket.label) + field(3, f"/{bucket.label}")
        message += field(1, field(1, bucket.label) + field(2, key) + field(3, window))
    command = ["curl", "-q", "-sS", "--noproxy", "*", "--http2-prior-knowledge", "-m60", "-D-"]
    command += ["-Hcontent-type: application/grpc", "-Hte: trailers", "--data-binary", "@-"]
    command += [f"http://{master}/forebay.v1.Admin/SetGatewayAccess"]
    frame = b"\0" + len(message).to_bytes(4) + message
    done = subprocess.run(command, input=frame, capture_output=True)
    if b"grpc-status: 0" not in done.stdout:
        raise RuntimeError(f"cannot set the gateway's keys: {done.stdout + done.stderr!r}")


def presigned_get(host: str, bucket: Bucket, key: str) -> bytes:
    """Returns an HTTP request with Signature Version 4, which is valid for an hour."""
    algorithm, now = "AWS4-HMAC-SHA256", time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    path, scope = f"/{bucket.label}/{key}", f"{now[:8]}/us-east-1/s3/aws4_request"
    query = urlencode(
        {
            "X-Amz-Algorithm": algorithm,
            "X-Amz-Credential": f"{bucket.label}/{scope}",
            "X-Amz-Date": now,
            "X-Amz-Expires": 3600,
            "X-Amz-SignedHeaders": "host",
        }
    )
    canonical = f"GET\n{path}\n{query}\nhost:{host}\n\nhost\nUNSIGNED-PAYLOAD"
    signed = f"{algorithm}\n{now}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
    signature = f"AWS4{secret(bucket)}".encode()
    for part in *scope.split("/"), signed:
        signature = hmac.digest(signature, part.encode(), "sha256")
    target = f"{path}?{query}&X-Amz-Signature={signature.hex()}"
    return f"GET {target} HTTP/1.1\r\nHost: {host}\r\n\r\n".encode()
