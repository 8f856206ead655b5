"""Runs the S3 server of e2e/field on a free port, prints the port, and records the requests.

`GET /__requests?N` returns them, once N of them are downloads or after 30 s.
"""

import hashlib
import json
import runpy
import threading
from http.server import ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs

FIELD = runpy.run_path(str(Path(__file__).resolve().parents[2] / "e2e/field/s3server.py"))
requests = []
arrival = threading.Condition()


def downloads():
    return sum(request.startswith("GET /b/") for request in requests)


class Handler(FIELD["H"]):
    # With Nagle's algorithm, some answers would take 40 ms longer than a benchmark asks for.
    disable_nagle_algorithm = True

    def parse_request(self):
        is_valid = super().parse_request()
        if is_valid and not self.path.startswith("/__"):
            with arrival:
                requests.append(f"{self.command} {self.path}")
                arrival.notify_all()
        return is_valid

    def do_GET(self):
        path, _, query = self.path.partition("?")
        if upload := parse_qs(query).get("uploadId"):
            return self.list_parts(upload[0])
        if path != "/__requests":
            return super().do_GET()
        with arrival:
            arrival.wait_for(lambda: downloads() >= int(query), timeout=30)
            return self.send(200, json.dumps(requests).encode())

    def list_parts(self, upload: str) -> None:
        if upload not in FIELD["uploads"]:
            return self.err(404, "NoSuchUpload")
        parts = "".join(
            f'<Part><PartNumber>{number}</PartNumber><ETag>"{hashlib.md5(body).hexdigest()}"</ETag>'
            f"<Size>{len(body)}</Size><LastModified>2026-01-01T00:00:00.000Z</LastModified></Part>"
            for number, body in sorted(FIELD["uploads"][upload][1].items())
        )
        result = f"<ListPartsResult><IsTruncated>false</IsTruncated>{parts}</ListPartsResult>"
        return self.send(200, result.encode())


class Server(ThreadingHTTPServer):
    # A worker opens about a hundred connections at once.
    request_queue_size = 256


with Server(("127.0.0.1", 0), Handler) as server:
    print(server.server_port, flush=True)
    server.serve_forever()
