"""The directories of a Hive table on Azure, whose URIs name a container and an account."""

import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest
from forebay.tables import hive

BLOBS = ["t/_SUCCESS", "t/a.parquet"]


class Container(BaseHTTPRequestHandler):
    """Lists the container `lake` of the account `shop`."""

    def do_HEAD(self) -> None:
        # The answer of an account without a hierarchical namespace.
        self.send_error(400)

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        (prefix,) = parse_qs(url.query).get("prefix", [""])
        blobs = "".join(
            f"<Blob><Name>{name}</Name><Properties><Content-Length>1</Content-Length>"
            "<Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified></Properties></Blob>"
            for name in BLOBS
            if name.startswith(prefix)
        )
        body = f"<EnumerationResults><Blobs>{blobs}</Blobs></EnumerationResults>".encode()
        self.send_response(200 if url.path == "/shop/lake" else 404)
        self.send_header("Content-Type", "application/xml")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@pytest.fixture
def options() -> Iterator[dict[str, str]]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Container) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        options = {"adls.account-key": "dGVzdA=="}
        for service in "blob", "dfs":
            options[f"adls.{service}-storage-authority"] = f"127.0.0.1:{server.server_port}"
            options[f"adls.{service}-storage-scheme"] = "http"
        yield options
        server.shutdown()


@pytest.mark.parametrize(
    ("root", "account"),
    [
        ("abfss://lake@shop.dfs.core.windows.net", "shop"),
        ("abfss://lake@shop.dfs.core.windows.net", None),
        ("wasbs://lake@shop.blob.core.windows.net", "other"),
        ("abfs://lake", "shop"),
    ],
)
def test_the_container_is_listed_in_its_account(
    options: dict[str, str], monkeypatch: pytest.MonkeyPatch, root: str, account: str | None
) -> None:
    monkeypatch.setattr(hive, "_directories", lambda *_: [f"{root}/t"])
    options |= {"adls.account-name": account} if account else {}
    assert hive.files("shop.t", None, options, "") == {f"{root}/t/a.parquet"}
