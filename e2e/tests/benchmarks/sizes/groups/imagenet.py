"""Shuffled opens of ImageNet's names, all cached: calls to three masters, and CPU."""

import random
import time

from cluster import Host
from testbed import Testbed

from ..cluster import LimitedCluster, read_all
from ..machine import small_file_tier
from ..scale import Scale
from ..store import Bucket
from ..table import Table, progress

MODES = {"read-only": "off", "writable": "through"}


def run(bed: Testbed, table: Table, scale: Scale) -> None:
    large = Bucket("imagenet", scale.count(1_000), 1_281)
    small = Bucket("small", scale.count(78), 1_281)
    files = len(large) + len(small)
    tier = small_file_tier(bed, files, names=3 * files)
    cluster = LimitedCluster(bed, table, masters=3)
    cluster.add_worker(*tier)

    # The small set comes first, while no process holds anything of the large one.
    baselines: dict[str, list[float]] = {}
    for bucket in small, large:
        cluster.mount(bucket)
        cluster.load(bucket.label).check()
        for mode in MODES:
            with cluster.row(f"CPU per open among {len(bucket):,} files, {mode}") as figures:
                costs = measure_cpu(cluster, bucket, len(small), mode, figures)
                if bucket is small:
                    baselines[mode] = costs
                elif mode in baselines:
                    first, second = (a / b for a, b in zip(costs, baselines[mode], strict=True))
                    figures.append(f"{first:.2f} and {second:.2f} times that of {len(small):,}")

    cluster.mount(large)
    host, keys = cluster.add_host(), large.sample(scale.count(400_000))
    with cluster.row(f"shuffled opens among {len(large):,} files, three masters") as figures:
        figures += measure_calls(cluster, host, large, keys[::2])
    with cluster.row("shuffled opens of other files after SIGKILL of the leader") as figures:
        cluster.leader().kill()
        figures += measure_calls(cluster, host, large, keys[1::2])


def measure_calls(
    cluster: LimitedCluster, host: Host, bucket: Bucket, keys: list[str]
) -> list[str]:
    calls, requests, start = cluster.master_calls(), cluster.store.counts(), time.monotonic()
    read_all(host, bucket, keys)
    seconds = time.monotonic() - start
    calls, requests = cluster.master_calls() - calls, cluster.store.counts() - requests
    methods = ", ".join(f"{count:,} {method}" for method, count in calls.most_common(4))
    return [
        f"{calls.total() / len(keys):.3f} calls to masters per open ({methods or 'none'})",
        f"{len(keys):,} opens in {seconds:.1f} s",
        f"{requests['GET']:,} GETs, {requests['HEAD']:,} HEADs",
    ]


def measure_cpu(
    cluster: LimitedCluster, bucket: Bucket, count: int, mode: str, figures: list[str]
) -> list[float]:
    """Returns the CPU seconds of all processes for a file's first and second open on a new host."""
    cluster.mount(bucket, f"write={MODES[mode]}")
    host, before = cluster.add_host(writable=mode == "writable"), cluster.store.counts()
    sample, costs = bucket.sample(count), []
    # An epoch spreads the cost of a directory over all its files, which a sample cannot.
    warm_up, keys = sample[: count // 5], sample[count // 5 :]
    try:
        read_all(host, bucket, warm_up)
        processes = cluster.running()
        for which in "first", "second":
            progress(f"{which} opens")
            random.Random(which).shuffle(keys)
            start = sum(process.cpu_seconds() for process in processes)
            read_all(host, bucket, keys)
            costs.append((sum(process.cpu_seconds() for process in processes) - start) / len(keys))
            figures.append(f"{costs[-1] * 1e6:,.0f} µs for the {which} open")
    finally:
        host.process.stop()
    figures.append(f"{len(keys):,} files, {(cluster.store.counts() - before)['GET']:,} GETs")
    return costs
