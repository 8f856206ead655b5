"""Prints the speed of the gateway beside MinIO, versitygw and nginx, with its targets."""

import argparse
import getpass
import os
import re
import statistics
import subprocess
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import s3fs
from forebay import ForebayFileSystem
from lake import S3, client, isolate
from presigned import connect, exchange, presign, puts_per_second, target_of, transfer
from results import header, median_min_max, row, verdict
from testbed import KEY, SECRET, Gateway, Service, Testbed, testbed

KIB, MIB = 1 << 10, 1 << 20
STORE_DELAY_MS = 20
PART, PARTS = 16 * MIB, 16
KEYS_PER_DIRECTORY = 1000

WRK_SCRIPT = """
local requests, turn = {}, 0
function init(arguments)
  for target in io.lines(arguments[1]) do table.insert(requests, wrk.format("GET", target)) end
end
function request()
  turn = turn % #requests + 1
  return requests[turn]
end
function done(summary)
  local e = summary.errors
  local errors = e.connect + e.read + e.write + e.status + e.timeout
  print(summary.requests / summary.duration * 1e6, errors)
end
"""
NGINX_CONFIG = """
daemon off; user {user}; worker_processes auto; pid {home}/pid; error_log stderr notice;
events {{}}
http {{
  access_log off; sendfile on; tcp_nopush on; keepalive_requests 1000000000;
  client_body_temp_path {home}; proxy_temp_path {home}; fastcgi_temp_path {home};
  uwsgi_temp_path {home}; scgi_temp_path {home};
  server {{ listen {address}; root {root}; }}
}}
"""


class Benchmark:
    def __init__(self, bed: Testbed, options: argparse.Namespace) -> None:
        self.bed = bed
        self.options = options
        self.minio = Service(bed.minio())
        # versitygw and nginx serve this directory. Its subdirectories are the buckets.
        self.disk = bed.directory("disk")
        (self.disk / "lake").mkdir()
        self.versitygw = self._start_versitygw()

    def get(self) -> None:
        large = self._store("large", 4, 64 * MIB, self.minio, self.versitygw)
        small = self._store("small", 1000, 4 * KIB, self.minio, self.versitygw)
        store = self.bed.proxy(self.minio.endpoint)
        services = {
            "Forebay": self._gateway(store),
            "Forebay, writable": self._gateway(store, "write=through"),
            "MinIO": self.minio,
            "versitygw": self.versitygw,
            "nginx": self._start_nginx(),
        }
        urls = {}
        for name, service in services.items():
            s3 = client(service)
            urls[name] = [
                [presign(s3, "get_object", key) for key in keys] for keys in (large, small)
            ]
            transfer("GET", [*urls[name][0], *urls[name][1]], 4)
        cached = time.time()
        self._compare(
            "cached GET, 64 MiB, 4 connections",
            "MiB/s",
            {name: partial(self._stream, large) for name, (large, _) in urls.items()},
            {"MinIO": 1.5, "versitygw": 1.5, "nginx": 0.7},
        )
        self._compare(
            "cached GET, 4 KiB, 32 connections",
            "GET/s",
            {name: partial(self._wrk, small) for name, (_, small) in urls.items()},
            {"MinIO": 5, "versitygw": 2, "nginx": 0.3},
        )
        downloads = [one for one in store.requests(cached) if one.startswith("GET /lake/")]
        assert downloads == [], "cached files were read from the store"

    def listing(self) -> None:
        count, tree = self.options.keys, self.disk / "keys"
        for n in range(count):
            directory, name = divmod(n, KEYS_PER_DIRECTORY)
            first = f"{tree}/{directory:04}/part-0000.parquet"
            if name == 0:
                Path(first).parent.mkdir(parents=True)
                Path(first).write_bytes(b"1")
            else:
                # Much faster to create and to delete than files.
                os.link(first, f"{tree}/{directory:04}/part-{name:04}.parquet")
        gateway = self.bed.gateway({"keys": tree}, "sync=1h", "strict=off")
        memory: list[int] = []

        def rate(service: Service) -> float:
            start, listed = time.perf_counter(), 0
            for keys in pages(client(service), "keys"):
                listed += keys
                if service is gateway:
                    memory.append(memory_of(gateway))
            assert listed == count, f"{listed} of {count} keys were listed"
            return count / (time.perf_counter() - start)

        first_rate = rate(gateway)
        memory.clear()
        runs = {"Forebay": partial(rate, gateway), "versitygw": partial(rate, self.versitygw)}
        self._compare(f"list {count:,} known keys", "keys/s", runs, {"versitygw": 2})
        header("Forebay", "Measured")
        row("first listing, which reads the directory", f"{first_rate:,.0f} keys/s")
        row("memory afterwards, with the master", f"{min(memory)} to {max(memory)} MiB")

    def put(self) -> None:
        store = self.bed.proxy(self.minio.endpoint, STORE_DELAY_MS)
        clients = {"Forebay": client(self._gateway(store, "write=through")), "store": client(store)}
        for title, unit, run, target in [
            ("PUT, 4 KiB, 1 connection", "PUT/s", partial(put_small, 100, 1), 0.7),
            ("PUT, 4 KiB, 16 connections", "PUT/s", partial(put_small, 1000, 16), 0.7),
            ("PUT, 16 MiB, 4 connections", "MiB/s", put_large, 0.9),
            ("multipart, 256 MiB, 4 connections", "MiB/s", put_parts, 0.9),
        ]:
            runs = {name: partial(run, s3) for name, s3 in clients.items()}
            self._compare(f"{title}, {STORE_DELAY_MS} ms", unit, runs, {"store": target})

    def fsspec(self) -> None:
        names = [f"lake/{key}" for key in self._store("files", 1000, 100_000, self.minio)]
        gateway = self._gateway(self.minio)
        os.environ.update(gateway.variables)
        systems = {
            "Forebay": ForebayFileSystem(root=self.bed.claims),
            "s3fs": s3fs.S3FileSystem(
                key=gateway.key, secret=gateway.secret, endpoint_url=gateway.endpoint
            ),
        }

        def rate(read: Callable[[str], bytes]) -> float:
            start = time.perf_counter()
            assert all(len(read(name)) == 100_000 for name in names)
            return len(names) / (time.perf_counter() - start)

        def open_and_read(fs: ForebayFileSystem | s3fs.S3FileSystem, name: str) -> bytes:
            with fs.open(name) as file:
                return file.read()

        rate(systems["Forebay"].cat_file)
        for call, readers in {
            "cat_file": {name: fs.cat_file for name, fs in systems.items()},
            "open": {name: partial(open_and_read, fs) for name, fs in systems.items()},
        }.items():
            runs = {name: partial(rate, read) for name, read in readers.items()}
            self._compare(f"fsspec's {call}, cached 100 KB files", "files/s", runs, {"s3fs": 2})

    def _compare(
        self, title: str, unit: str, runs: dict[str, Callable[[], float]], targets: dict[str, float]
    ) -> None:
        """Runs all in turns. A ratio is the median of Forebay to the median of its row."""
        rates: dict[str, list[float]] = {name: [] for name in runs}
        for turn in range(self.options.rounds):
            for name in list(runs)[:: -1 if turn % 2 else 1]:
                # No run pays for the writes of an earlier one.
                os.sync()
                rates[name].append(runs[name]())
        header(title, unit, "Min", "Max", "Ratio", "Target")
        for name, values in rates.items():
            judged = "", ""
            if name in targets:
                ratio = statistics.median(rates["Forebay"]) / statistics.median(values)
                judged = f"{ratio:.2f}", verdict(ratio, targets[name])
            row(name, *median_min_max(values), *judged)

    def _stream(self, urls: list[str]) -> float:
        """Not with wrk, whose buffer of 8 KiB would set the speed."""
        start = time.perf_counter()

        def repeat(url: str) -> int:
            size = 0
            with closing(connect(url)) as connection:
                while time.perf_counter() < start + self.options.seconds:
                    size += int(exchange(connection, "GET", url)["content-length"])
            return size

        with ThreadPoolExecutor(len(urls)) as threads:
            return sum(threads.map(repeat, urls)) / MIB / (time.perf_counter() - start)

    def _wrk(self, urls: list[str]) -> float:
        script, targets = self.bed.work / "wrk.lua", self.bed.work / "targets"
        script.write_text(WRK_SCRIPT)
        targets.write_text("".join(f"{target_of(url)}\n" for url in urls))
        command = ["wrk", "--threads=1", "--connections=32", f"--duration={self.options.seconds}"]
        command += ["--timeout=10", f"--script={script}", urls[0], "--", targets]
        output = subprocess.check_output(command, text=True)
        rate, errors = output.split()[-2:]
        assert errors == "0", output
        return float(rate)

    def _store(self, directory: str, count: int, size: int, *services: Service) -> list[str]:
        keys = [f"{directory}/{n:04}" for n in range(count)]
        for s3 in map(client, services):
            transfer("PUT", [presign(s3, "put_object", key) for key in keys], 4, os.urandom(size))
        return keys

    def _gateway(self, store: Service, *options: str) -> Gateway:
        options += f"endpoint={store.endpoint}", "path_style=true", "sync=1h", "strict=off"
        return self.bed.gateway({"lake": "s3://lake"}, *options, cache="4GiB")

    def _start_versitygw(self) -> Service:
        address = f"127.0.0.1:{self.bed.reserve_port()}"
        command = ["versitygw", f"--port={address}", "--quiet", "--keep-alive", "posix", self.disk]
        self.bed.start(command, "single account", ROOT_ACCESS_KEY=KEY, ROOT_SECRET_KEY=SECRET)
        service = Service(f"http://{address}")
        # Without its log of requests, it does not say when it listens.
        client(service, attempts=8).list_buckets()
        return service

    def _start_nginx(self) -> Service:
        """It ignores signatures."""
        address, home = f"127.0.0.1:{self.bed.reserve_port()}", self.bed.directory("nginx")
        places = {"home": home, "root": self.disk, "address": address, "user": getpass.getuser()}
        (home / "config").write_text(NGINX_CONFIG.format(**places))
        self.bed.start(["nginx", "-e", "stderr", "-c", home / "config"], "start worker process")
        return Service(f"http://{address}")


def put_small(count: int, connections: int, s3: S3) -> float:
    return puts_per_second(s3, count, 4 * KIB, connections)


def put_large(s3: S3) -> float:
    return puts_per_second(s3, PARTS, PART, 4) * PART / MIB


def put_parts(s3: S3) -> float:
    key, body, numbers = uuid.uuid4().hex, os.urandom(PART), range(1, PARTS + 1)
    start = time.perf_counter()
    upload = s3.create_multipart_upload(Bucket="lake", Key=key)["UploadId"]
    urls = [presign(s3, "upload_part", key, UploadId=upload, PartNumber=n) for n in numbers]
    etags = enumerate(transfer("PUT", urls, 4, body), 1)
    parts = {"Parts": [{"PartNumber": n, "ETag": etag} for n, etag in etags]}
    s3.complete_multipart_upload(Bucket="lake", Key=key, UploadId=upload, MultipartUpload=parts)
    return PARTS * PART / MIB / (time.perf_counter() - start)


def pages(s3: S3, bucket: str) -> Iterator[int]:
    """Yields the number of keys of each page. boto3 would take longer to parse it."""
    parameters = {"Bucket": bucket}
    with closing(connect(s3.meta.endpoint_url)) as connection:
        while True:
            url = s3.generate_presigned_url("list_objects_v2", parameters)
            connection.request("GET", target_of(url))
            page = connection.getresponse().read()
            yield page.count(b"<Key>")
            if not (token := re.search(rb"<NextContinuationToken>([^<]+)", page)):
                return
            parameters["ContinuationToken"] = token[1].decode()


def memory_of(gateway: Gateway) -> int:
    """Returns the resident memory in MiB, without mapped files."""
    status = Path(f"/proc/{gateway.process.pid}/status").read_text()
    return int(re.search(r"RssAnon:\s*(\d+)", status)[1]) // 1024


def main() -> None:
    parts = {
        "get": Benchmark.get,
        "put": Benchmark.put,
        "fsspec": Benchmark.fsspec,
        "list": Benchmark.listing,
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=parts)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=3, help="duration of a round of GETs")
    parser.add_argument("--keys", type=int, default=1_000_000, help="keys to list")
    options = parser.parse_args()
    isolate()
    print(f"Medians of {options.rounds} alternating runs; ratios are Forebay to the row")
    for name in options.only or parts:
        with testbed() as bed:
            parts[name](Benchmark(bed, options))


if __name__ == "__main__":
    main()
