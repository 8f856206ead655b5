"""The places from which accelerators read. Each has the whole dataset before the clock starts."""

import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

from process import cpu_seconds, until
from sizes.cluster import ComputedStore
from sizes.machine import MIB
from sizes.pair import SMALL_TIER, Pair
from sizes.store import PERIOD, VIEW, Bucket
from testbed import Testbed

from . import orders
from .accelerator import READERS

# The share of a tier that the data takes: a little less than its low watermark.
FULL = 0.85
# It caches files on the disk, and names and attributes for longer than the benchmark runs.
RCLONE_FLAGS = [
    "--vfs-cache-mode=full",
    "--vfs-cache-max-age=24h",
    "--dir-cache-time=24h",
    "--attr-timeout=24h",
    "--use-server-modtime",
    "--read-only",
    "--s3-provider=Other",
    "--s3-list-version=2",
    "--s3-env-auth",
    "--config=",
    "--verbose",
]


@dataclass
class Source:
    # A directory, or the URL of a bucket.
    location: Path | str
    store: ComputedStore | None = None
    # The directory on the local disk that holds the data.
    disk: Path | None = None
    # Of the processes between the readers and the store.
    cpu_seconds: Callable[[], float] = lambda: 0
    order: orders.Order = orders.plain
    # With a second node, where every second accelerator reads.
    far_location: Path | None = None

    def locations(self, accelerators: int) -> list[str]:
        """Returns that of each accelerator. Each node has at least one."""
        nodes = [str(each) for each in (self.location, self.far_location) if each]
        return [nodes[n % len(nodes)] for n in range(max(accelerators, len(nodes)))]


def local(bed: Testbed, bucket: Bucket) -> Source:
    root = bed.directory("local")
    (root / bucket[0]).parent.mkdir()
    for n in range(len(bucket)):
        period = VIEW[bucket.seed(bucket[n]) % PERIOD :][:PERIOD]
        with open(root / bucket[n], "wb") as file:
            file.writelines(period[:left] for left in range(bucket.size, 0, -PERIOD))
    return Source(root, disk=root)


def direct(bed: Testbed, bucket: Bucket) -> Source:
    store = ComputedStore(bed)
    return Source(f"http://{store.address}/{bucket.name}", store)


def rclone(bed: Testbed, bucket: Bucket) -> Source:
    store, root, cache = ComputedStore(bed), bed.mount_point("rclone"), bed.directory("cache")
    command = ["rclone", "mount", f":s3:{bucket.name}", root, f"--cache-dir={cache}"]
    command += [f"--s3-endpoint=http://{store.address}", *RCLONE_FLAGS]
    process = bed.start(command, "vfs cache").process
    until("rclone has mounted", lambda: root.is_mount() or process.poll() is not None)

    def load(n: int) -> None:
        with open(root / bucket[n], "rb", buffering=0) as file:
            while file.read(MIB):
                pass
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    with ThreadPoolExecutor(READERS) as pool:
        list(pool.map(load, range(len(bucket))))
    return Source(root, store, cache, lambda: cpu_seconds(process.pid))


def own_node(bed: Testbed, bucket: Bucket) -> Source:
    return loaded(Pair(bed, far=SMALL_TIER), bucket)


def other_node(bed: Testbed, bucket: Bucket) -> Source:
    pair = Pair(bed, near=SMALL_TIER)
    pair.fill_near_cache()
    return loaded(pair, bucket)


def other_node_with_hints(bed: Testbed, bucket: Bucket) -> Source:
    return replace(other_node(bed, bucket), order=orders.with_hints)


def both_nodes(order: orders.Order, bed: Testbed, bucket: Bucket) -> Source:
    """Each cache has room for its half of the data, and no more."""
    tier = int(len(bucket) * bucket.size / 2 / FULL) + 32 * MIB
    pair = Pair(bed, tier, tier)
    source, far = loaded(pair, bucket), pair.add_host(node=1).root / bucket.label
    return replace(source, order=order, far_location=far)


def loaded(pair: Pair, bucket: Bucket) -> Source:
    pair.mount(bucket, sync="24h")
    pair.load(bucket.label).check()
    pair.await_mount(bucket.label)
    return Source(pair.host.root / bucket.label, pair.store, pair.tiers, pair.cpu_seconds)
