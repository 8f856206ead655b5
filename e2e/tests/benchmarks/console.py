"""The console with many Datasets, and a search in many files (docs/reference/benchmark.md)."""

import argparse
import hashlib
import json
import statistics
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit
from urllib.request import ProxyHandler, build_opener

from results import header, row
from testbed import Testbed, testbed

# Files of a directory, and entries of a page.
FAN = 1_000
ROUNDS = 15


def entry(n: int) -> str:
    tag = hashlib.md5(b"%d" % n).hexdigest()
    return (
        f"<Contents><Key>{n // FAN:06}/{n:09}_{tag[:8]}.jpg</Key><Size>{n % 200_000}</Size>"
        f"<ETag>{tag}</ETag><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
    )


class Listings(BaseHTTPRequestHandler):
    """Lists the bucket `files-N`. A real server would take hours to store so many objects."""

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        query, files = dict(parse_qsl(url.query)), int(url.path.split("/")[1].partition("-")[2])
        directory = query.get("prefix", "").rstrip("/")
        numbers, show = range(files), entry
        if directory:
            numbers = numbers[int(directory) * FAN :][:FAN] if directory.isdigit() else range(0)
        elif "delimiter" in query:
            numbers, show = (
                range(files // FAN),
                "<CommonPrefixes><Prefix>{:06}/</Prefix></CommonPrefixes>".format,
            )
        end = int(query.get("continuation-token", 0)) + FAN
        body = "".join(map(show, numbers[end - FAN : end]))
        body += f"<IsTruncated>{json.dumps(end < len(numbers))}</IsTruncated>"
        if end < len(numbers):
            body += f"<NextContinuationToken>{end}</NextContinuationToken>"
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"<ListBucketResult>{body}</ListBucketResult>".encode())

    def handle(self) -> None:
        # The master drops requests whose answer it has stopped waiting for.
        with suppress(ConnectionError):
            super().handle()

    def do_HEAD(self) -> None:
        self.send_error(404)

    def log_message(self, *_: object) -> None:
        pass


def spread(values: Sequence[float], unit: str) -> str:
    return f"{statistics.median(values):.2f} {unit} ({min(values):.2f} to {max(values):.2f})"


def measure_pages(bed: Testbed, datasets: int) -> None:
    store = bed.directory("store")
    mounts = [f"/team-{n % 50}/dataset-{n}={store}" for n in range(datasets)]
    url = bed.ui(bed.playground(*mounts, "--mounts=0")[0]["address"])
    header("Test", "Measured")
    for page in "", "datasets", "files", "usage":
        seconds = []
        for _ in range(9):
            opener = build_opener(ProxyHandler({}))
            start = time.monotonic()
            with opener.open(url + page) as response:
                size = len(response.read())
            seconds.append(time.monotonic() - start)
        row(
            f"page /{page}, {datasets} Datasets, median of 9",
            f"{statistics.median(seconds):.2f} s, {size / 1000:.0f} KB",
        )


def measure_search(bed: Testbed, files: int, masters: int) -> None:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Listings)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    options = [f"--option=endpoint=http://127.0.0.1:{server.server_port}", "--option=sync=never"]
    processes = bed.playground(
        f"/data=s3://files-{files}", f"--masters={masters}", "--mounts=0", *options
    )
    master = "--master=" + ",".join(it["address"] for it in processes[:masters])
    bed.forebay("fs", "load", "--metadata-only", master, "/data")

    def search(wanted: str = "--name=*99999_*.jpg", one_in: int = 100_000) -> float:
        start = time.monotonic()
        found = bed.forebay("find", master, wanted)
        assert len(found.splitlines()) == files // one_in, found
        return time.monotonic() - start

    def lookups() -> float:
        operations = "--operations=create:1000,lookup:1000000000:1000"
        lines = bed.forebay("bench", "meta", "--json", master, "--duration=2s", operations)
        return json.loads(lines.splitlines()[-1])["p99_us"] / 1000

    def lookups_beside_searches() -> float:
        with ThreadPoolExecutor() as pool:
            result = pool.submit(lookups)
            while not result.done():
                search()
        return result.result()

    def searches_beside_lookups() -> float:
        with ThreadPoolExecutor() as pool:
            result = pool.submit(search)
            while not result.done():
                lookups()
        return result.result()

    rounds = [(search(), lookups(), lookups_beside_searches()) for _ in range(ROUNDS)]
    seconds, quiet, busy = zip(*rounds, strict=True)
    print(f"\n{files:,} files; median and range of {ROUNDS} rounds, and of 3 in the last two rows")
    header("Test", "Measured")
    row("search by name", spread(seconds, "s"))
    row("p99 of lookups", spread(quiet, "ms"))
    rise = statistics.median(busy) / statistics.median(quiet) - 1
    row("p99 of lookups beside a search", f"{spread(busy, 'ms')}, {rise:+.0%}")
    row("search beside lookups", spread([searches_beside_lookups() for _ in range(3)], "s"))
    row("search by size", spread([search("--min-size=199999", 200_000) for _ in range(3)], "s"))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--datasets", type=int, default=5_000, help="0: no pages")
    parser.add_argument("--files", type=int, default=10_000_000, help="0: no search")
    parser.add_argument("--masters", type=int, default=1, help="for the search")
    arguments = parser.parse_args()
    if arguments.datasets:
        with testbed() as bed:
            measure_pages(bed, arguments.datasets)
    if arguments.files:
        with testbed() as bed:
            measure_search(bed, arguments.files, arguments.masters)


if __name__ == "__main__":
    main()
