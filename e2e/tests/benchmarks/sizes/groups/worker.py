"""Millions of tiny files on one worker: its memory, its restart, and its idle CPU."""

import time

from cluster import Host
from process import Process, until
from testbed import Testbed

from ..cluster import LimitedCluster, read, read_all
from ..machine import MIB, small_file_tier
from ..scale import Scale
from ..store import Bucket
from ..table import Table

# Time for the allocator to return the buffers of a load.
SETTLE_SECONDS = 15
# Covers two rounds of the slowest periodic sweep.
IDLE_SECONDS = 120


def run(bed: Testbed, table: Table, scale: Scale) -> None:
    first, rest, surplus = (
        Bucket(label, scale.count(directories), 1_000)
        for label, directories in (("first", 1_000), ("rest", 4_000), ("surplus", 3_000))
    )
    ruled = Bucket("ruled", 1, 100)
    files = len(first) + len(rest)
    tier = small_file_tier(bed, files + len(ruled), names=files + len(surplus))
    cluster = LimitedCluster(bed, table)
    worker = cluster.add_worker(*tier)

    def load(bucket: Bucket, figures: list[str]) -> tuple[int, int]:
        cluster.mount(bucket)
        start = time.monotonic()
        outcome = cluster.load(bucket.label).outcome()
        figures.append(f"load of {len(bucket):,} ({time.monotonic() - start:,.0f} s) {outcome}")
        time.sleep(scale.seconds(SETTLE_SECONDS))
        cached, memory = worker.metric("tier_files"), worker.memory()
        figures.append(f"{cached:,} cached with {memory / MIB:,.0f} MiB")
        return cached, memory

    with cluster.row(f"{files:,} files of 4 KiB on one worker") as figures:
        (few, low), (many, high) = load(first, figures), load(rest, figures)
        figures.append(f"{(high - low) / (many - few):,.0f} bytes per additional file")
        figures.append(f"{high / many:,.0f} bytes per file in total")

    with cluster.row("restart of that worker") as figures:
        host = cluster.add_host()
        restart(cluster, worker, host, rest, figures)
        host.process.stop()

    with cluster.row("that worker idles beside a mount with a TTL and 2 replicas") as figures:
        cluster.mount(ruled, "cache_rules=**:ttl=1h", "cache_min_replicas=2")
        cluster.load(ruled.label).check()
        time.sleep(scale.seconds(SETTLE_SECONDS))
        before, seconds = worker.cpu_seconds(), scale.seconds(IDLE_SECONDS)
        time.sleep(seconds)
        share = (worker.cpu_seconds() - before) / seconds
        figures.append(f"{share * 100:.2f} % of a core over {seconds:.0f} s")

    with cluster.row(f"{len(surplus):,} more files on that worker") as figures:
        load(surplus, figures)
        figures.append(f"{worker.metric('tier_used_bytes') / 1e9:.1f} GB in the tier")


def restart(
    cluster: LimitedCluster, worker: Process, host: Host, bucket: Bucket, figures: list[str]
) -> None:
    # No file is read twice, so neither the kernel nor the host can answer for the worker.
    earlier, probe, *others = bucket.sample(202)
    files = worker.metric("tier_files")
    read(host, bucket, earlier)
    before = cluster.store.counts()
    worker.stop()
    start = time.monotonic()
    worker.start()

    def reads() -> bool:
        worker.check()
        read(host, bucket, probe)
        return True

    until("a cached file is read", reads, interval=0.01)
    figures.append(f"first cached read after {time.monotonic() - start:.2f} s")
    read_all(host, bucket, others)
    gets = (cluster.store.counts() - before)["GET"]
    figures.append(f"{gets} GETs for the first {len(others) + 1} files")
    until(f"the worker counts {files:,} files", lambda: worker.metric("tier_files") >= files)
    figures.append(f"all {files:,} files counted after {time.monotonic() - start:.1f} s")
    figures.append(f"{worker.memory() / MIB:,.0f} MiB then")
