"""Runs the S3 server of e2e/field on a free port, prints the port, and records the requests.

`GET /__requests?N` returns them, once N of them are downloads or after 30 s.
"""

import json
import runpy
import threading
from http.server import ThreadingHTTPServer
from pathlib import Path

FIELD = runpy.run_path(str(Path(__file__).parents[3] / "e2e/field/s3server.py"))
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
        path, _, count = self.path.partition("?")
        if path != "/__requests":
            return super().do_GET()
        with arrival:
            arrival.wait_for(lambda: downloads() >= int(count), timeout=30)
            return self.send(200, json.dumps(requests).encode())


class Server(ThreadingHTTPServer):
    # A worker opens about a hundred connections at once.
    request_queue_size = 256


with Server(("127.0.0.1", 0), Handler) as server:
    print(server.server_port, flush=True)
    server.serve_forever()
