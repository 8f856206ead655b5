"""Prints the speed of `PrefetchSampler` and of fsspec (docs/reference/benchmark.md)."""

import os
import random
import statistics
import tempfile
import time
from pathlib import Path

import fsspec
from results import header, median_min_max, row, verdict
from servers import gateway, mount, serve_bucket

from forebay import PrefetchSampler

FILES, SIZE, DIRECTORIES = 1000, 100_000, 10
STORE_DELAY_MS = 20
COLD_ROUNDS, CACHED_ROUNDS = 3, 21


def read_with(opener, **options):
    def read(path):
        with opener(path, "rb", **options) as file:
            return file.read()

    return read


def files_per_second(read, paths):
    start = time.perf_counter()
    size = sum(len(read(path)) for path in paths)
    seconds = time.perf_counter() - start
    assert size == FILES * SIZE
    return FILES / seconds


def cold_rates(fs, read, prefix):
    """Each run reads files of its own, in the same random order. Listing them is not timed."""
    order = random.Random(1).sample(range(FILES), FILES)
    rates = {"no hints": [], "PrefetchSampler": []}
    for run, name in enumerate([*rates] * COLD_ROUNDS):
        paths = [f"{prefix}{file}" for file in fs.find(f"data/{run}")]
        sampler = order if name == "no hints" else PrefetchSampler(order, paths)
        rates[name].append(files_per_second(read, (paths[index] for index in sampler)))
    return rates


def cached_rates(fs, point):
    names = random.Random(2).sample(fs.find("data/0"), FILES)
    paths = [str(point.parent / name) for name in names]
    urls = [f"forebay://{name}" for name in names]
    readers = {
        "open(path)": (read_with(open), paths),
        "open(path, buffering=0)": (read_with(open, buffering=0), paths),
        "fs.cat_file(url)": (fs.cat_file, urls),
        "fs.open(url)": (read_with(fs.open), urls),
        "fsspec.open(url)": (read_with(fsspec.open, **fs.storage_options), urls),
        "fsspec.open(path)": (read_with(fsspec.open), paths),
    }
    rates = {name: [] for name in readers}
    for _ in range(CACHED_ROUNDS):
        for name, (read, files) in readers.items():
            rates[name].append(files_per_second(read, files))
    return rates


def report(title, rates, target, is_subject):
    header(title, "files/s", "Min", "Max", "Ratio", "Target")
    baseline = statistics.median(next(iter(rates.values())))
    for name, runs in rates.items():
        ratio = statistics.median(runs) / baseline
        row(name, *median_min_max(runs), f"{ratio:.2f}", verdict(ratio, target) * is_subject(name))


def is_sampler(name):
    return name == "PrefetchSampler"


def main():
    with tempfile.TemporaryDirectory() as temporary, serve_bucket() as bucket:
        for run in range(2 * COLD_ROUNDS):
            for directory in range(DIRECTORIES):
                prefix = f"{run}/{directory}/"
                bucket.control(op="many", prefix=prefix, n=FILES // DIRECTORIES, size=SIZE)
        bucket.control(op="stall", ms=STORE_DELAY_MS)
        with mount(bucket, Path(temporary, "data")) as point:
            fs = fsspec.filesystem("forebay", root=temporary)
            print(f"One reader, {FILES} shuffled files of {SIZE} bytes; medians of the runs")
            title = f"cold, store at {STORE_DELAY_MS} ms"
            report(title, cold_rates(fs, read_with(open), f"{temporary}/"), 10, is_sampler)
            requests = bucket.requests()
            report("cached", cached_rates(fs, point), 0.8, lambda name: "url" in name)
            assert bucket.requests() == requests, "cached files were read from the store"
        with gateway(bucket, {"data": ""}) as served:
            os.environ.update(served.variables)
            fs = fsspec.filesystem("forebay")
            report(
                "cold, on the gateway", cold_rates(fs, fs.cat_file, "forebay://"), 10, is_sampler
            )


if __name__ == "__main__":
    main()
