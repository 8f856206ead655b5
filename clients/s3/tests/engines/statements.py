"""The client protocol that Presto and Trino share."""

import http.client
import json
from contextlib import closing
from urllib.parse import urlsplit


def run(address: str, engine: str, query: str) -> list[list[object]]:
    """Returns the rows of a query. `engine` is the name in the headers."""
    rows = []
    request = "POST", "/v1/statement", query.encode()
    with closing(http.client.HTTPConnection(address)) as connection:
        while True:
            connection.request(*request, {f"X-{engine}-User": "test"})
            page = json.load(connection.getresponse())
            assert "error" not in page, json.dumps(page["error"], indent=1)
            rows += page.get("data", [])
            if "nextUri" not in page:
                return rows
            target = urlsplit(page["nextUri"])
            request = "GET", target._replace(scheme="", netloc="").geturl(), None
