"""Measures how busy simulated accelerators stay, and prints Markdown tables. Needs root.

The parameters are those of MLPerf Storage, but this is no MLPerf result. Files are created below
TMPDIR.
"""

import math
import multiprocessing
import os
import shutil
import sys
import tempfile
from collections import Counter
from functools import partial

import results
from sizes.arguments import Parser, count, positive
from sizes.machine import GIB, drop_pages, require_disk
from sizes.store import Bucket
from sizes.table import progress
from testbed import testbed

from . import orders, sources
from .accelerator import READERS, Workload, train
from .sources import Source

STORE_DELAY_MS = 20
DISK_SHARE = 0.75
MIN_BATCHES = 4
WORKLOADS = {
    "retinanet": Workload(
        "RetinaNet, B200",
        files=1_170_301,
        samples_per_file=1,
        sample_bytes=323_000,
        batch=24,
        step_seconds=0.04755,
        required_percent=85,
        batches_ahead=2 * READERS,
    ),
    "resnet50": Workload(
        "ResNet-50, H100",
        files=1_024,
        samples_per_file=1_251,
        sample_bytes=115_000,
        batch=400,
        step_seconds=0.224,
        required_percent=90,
        batches_ahead=2,
    ),
}
SOURCES = {
    "local": ("local disk", sources.local),
    "store": (f"store at {STORE_DELAY_MS} ms", sources.direct),
    "rclone": ("rclone, from its cache", sources.rclone),
    "own": ("Forebay, from the own node", sources.own_node),
    "other": ("Forebay, from another node", sources.other_node),
    "hints": ("Forebay, from another node, with hints", sources.other_node_with_hints),
    "pytorch": ("two nodes, PyTorch's sampler", partial(sources.both_nodes, orders.of_pytorch)),
    "sampler": ("two nodes, Forebay's sampler", partial(sources.both_nodes, orders.of_forebay)),
}
COLUMNS = "Busy", "Rate", "CPU per GiB", "Readers' part", "Bytes from the store", "Steps"


def dataset(workload: Workload, size: float, accelerators: int) -> Bucket:
    """Returns about `size` bytes. Files become shorter only if a reader would have none."""
    readers = READERS * max(accelerators, 2)
    least = math.ceil(MIN_BATCHES * workload.batch / READERS)
    per_reader = max(int(size / workload.sample_bytes / readers), least)
    per_file = min(per_reader, workload.samples_per_file)
    return Bucket("train", 1, per_reader // per_file * readers, per_file * workload.sample_bytes)


def measure(
    workload: Workload, bucket: Bucket, source: Source, accelerators: int, limit: float
) -> list[str]:
    locations = source.locations(accelerators)
    accelerators = len(locations)
    if source.disk:
        os.sync()
        drop_pages(source.disk)
        # A job lists its files before it trains.
        for location in set(locations):
            os.listdir(os.path.dirname(f"{location}/{bucket[0]}"))
    if source.store:
        source.store.delay(STORE_DELAY_MS)
    counts = source.store.counts if source.store else Counter
    keys = bucket.sample(len(bucket))
    files_per_batch = math.ceil(workload.batch * workload.sample_bytes / bucket.size)
    with (
        tempfile.TemporaryDirectory() as meeting,
        multiprocessing.get_context("spawn").Pool(accelerators) as pool,
    ):
        ranks = []
        for number, location in enumerate(locations):
            paths = [f"{location}/{key}" for key in keys]
            rank = orders.Rank(number, accelerators, paths, files_per_batch, f"{meeting}/group")
            ranks.append((location, rank))
        before, cpu = counts(), source.cpu_seconds()
        tallies = pool.starmap(partial(train, workload, bucket, source.order, limit), ranks, 1)
        cpu, fetched = source.cpu_seconds() - cpu, (counts() - before)["bytes"]
    steps_per_second = sum(tally.steps / tally.seconds for tally in tallies)
    read = sum(tally.read_bytes for tally in tallies)
    readers_cpu = sum(tally.cpu_seconds for tally in tallies)
    return [
        f"{100 * steps_per_second * workload.step_seconds / accelerators:.1f} %",
        f"{steps_per_second * workload.batch * workload.sample_bytes / 1e6:,.0f} MB/s",
        f"{(cpu + readers_cpu) * GIB / read:.2f} s",
        f"{readers_cpu * GIB / read:.2f} s",
        f"{100 * fetched / read:.0f} %",
        f"{sum(tally.steps for tally in tallies):,}",
    ]


def main() -> None:
    parser = Parser("training", __doc__, WORKLOADS)
    parser.add_selection("--sources", SOURCES)
    parser.add_argument("--accelerators", type=count, default=1, help="[default: 1]")
    parser.add_argument("--seconds", type=positive, default=30, help="longest run [default: 30]")
    parser.add_argument(
        "--gigabytes",
        type=positive,
        default=DISK_SHARE * shutil.disk_usage(tempfile.gettempdir()).free / 1e9,
        help="largest dataset [default: three quarters of the free disk]",
    )
    arguments = parser.parse()
    accelerators, failed = arguments.accelerators, False
    if "rclone" in arguments.sources and not shutil.which("rclone"):
        progress("rclone is not installed, so it is not measured")
        arguments.sources.remove("rclone")
    for workload in map(WORKLOADS.get, arguments.rows):
        full = workload.files * workload.samples_per_file * workload.sample_bytes
        size = min(arguments.scale * full, arguments.gigabytes * 1e9)
        bucket = dataset(workload, size, accelerators)
        print(f"\n{len(bucket):,} files of {bucket.size:,} bytes; accelerators: {accelerators}.")
        print(f"They must be {workload.required_percent} % busy. This is no MLPerf result.")
        results.header(workload.title, *COLUMNS)
        for title, start in map(SOURCES.get, arguments.sources):
            progress(title)
            try:
                with testbed() as bed:
                    require_disk(bed, len(bucket) * bucket.size)
                    source = start(bed, bucket)
                    cells = measure(workload, bucket, source, accelerators, arguments.seconds)
            except Exception as error:
                failed, cells = True, [f"failed: {str(error) or repr(error)}"]
            results.row(title, *cells)
    sys.exit(failed)


if __name__ == "__main__":
    main()
