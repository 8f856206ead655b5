"""AWS Signature Version 4, for requests with a body in memory."""

import functools
import hashlib
import hmac
import time
from collections.abc import Mapping


class Signer:
    def __init__(self, key_id: str, secret: str, region: str) -> None:
        self._key_id = key_id
        self._secret = secret
        self._region = region

    def sign(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        headers: Mapping[str, str],
        body: bytes,
    ) -> dict[str, str]:
        """Returns `headers` with the signature of all of them.

        `path` and `query` are percent-encoded, and the names of headers are in lower case.
        """
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        digest = hashlib.sha256(body).hexdigest()
        signed = {**headers, "x-amz-content-sha256": digest, "x-amz-date": now}
        names = sorted(signed)
        request = [
            method,
            path,
            "&".join(f"{name}={value}" for name, value in sorted(query.items())),
            *(f"{name}:{signed[name]}" for name in names),
            "",
            ";".join(names),
            digest,
        ]
        scope = f"{now[:8]}/{self._region}/s3/aws4_request"
        summary = hashlib.sha256("\n".join(request).encode()).hexdigest()
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{summary}"
        signature = hmac.digest(_key(self._secret, scope), text.encode(), "sha256").hex()
        signed["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={self._key_id}/{scope},"
            f" SignedHeaders={';'.join(names)}, Signature={signature}"
        )
        return signed


@functools.lru_cache(maxsize=4)
def _key(secret: str, scope: str) -> bytes:
    key = f"AWS4{secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return key
