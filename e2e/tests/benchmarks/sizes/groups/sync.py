"""What keeping ImageNet's names fresh costs a light reader, in waiting and in requests.

The mounts with and without a limit of requests are read at the same time. Each has a cluster of
its own, because a master counts the waits of all its mounts together.
"""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise

from testbed import Testbed

from ..cluster import LimitedCluster, read, read_all
from ..machine import GIB, require_disk
from ..scale import Scale
from ..store import Bucket
from ..table import Table, percentiles

INTERVALS = 10
OPENS_PER_SECOND = 25
STORE_DELAY_MS = 20
DOLLARS_PER_MILLION = {"LIST": 5.0, "HEAD": 0.4, "GET": 0.4}
# Options of the mount, and the intervals at the start that do not count.
VARIANTS: list[tuple[list[str], int]] = [([], 1), (["sync_requests=60"], 2)]


def run(bed: Testbed, table: Table, scale: Scale) -> None:
    require_disk(bed, scale.count(GIB))
    bucket, readers = Bucket("imagenet", scale.count(1_000), 1_281), []
    for options, skipped in VARIANTS:
        test = f"{OPENS_PER_SECOND} opens/s among {len(bucket):,} files"
        test = ", ".join([test, f"store at {STORE_DELAY_MS} ms", *options])
        with table.attempt() as failure:
            reader = Reader(LimitedCluster(bed, table), bucket, options, scale.seconds(60))
            readers.append((reader, test, skipped))
        if failure:
            table.add(test, failure)
    with ThreadPoolExecutor() as pool:
        try:
            for row in [pool.submit(Reader.measure, *arguments) for arguments in readers]:
                row.result()
        finally:
            for reader, _, _ in readers:
                reader.cancelled.set()


class Reader:
    def __init__(
        self, cluster: LimitedCluster, bucket: Bucket, options: list[str], interval: float
    ) -> None:
        self.cancelled = threading.Event()
        self._cluster, self._bucket, self._interval = cluster, bucket, interval
        cluster.add_worker()
        cluster.mount(bucket, *options, sync="auto")
        cluster.load(bucket.label, "--metadata-only").check()
        self._loader, self._host = cluster.add_host(), cluster.add_host()

    def measure(self, test: str, skipped: int) -> None:
        cluster = self._cluster
        with cluster.row(test) as figures:
            keys = self._bucket.sample(round(INTERVALS * self._interval * OPENS_PER_SECOND))
            # Another host caches the files, so that they are new to the measured one.
            read_all(self._loader, self._bucket, keys)
            self._loader.process.stop()
            cluster.store.delay(STORE_DELAY_MS)
            master = cluster.leader()
            waits, latencies = [master.metric("sync_waits_total")], list[float]()
            for interval in range(INTERVALS):
                if interval == skipped:
                    before, start = cluster.store.counts(), time.monotonic()
                    latencies.clear()
                latencies += self._read_paced(keys[interval::INTERVALS])
                waits.append(master.metric("sync_waits_total"))
            requests, seconds = cluster.store.counts() - before, time.monotonic() - start

            figures.append(
                f"{len(latencies):,} opens in {seconds:.0f} s, "
                f"after the first {skipped * self._interval:.0f} s"
            )
            if master.series("sync_waits_total"):
                steps = " ".join(str(later - earlier) for earlier, later in pairwise(waits))
                figures.append(
                    f"{waits[-1] - waits[skipped]:,} calls waited for the store "
                    f"(by interval from the start: {steps})"
                )
            else:
                figures.append("this version does not count waits")
            slow = sum(latency * 1000 >= STORE_DELAY_MS for latency in latencies)
            cost = sum(requests[kind] * price / 1e6 for kind, price in DOLLARS_PER_MILLION.items())
            figures += [
                f"{slow:,} opens took {STORE_DELAY_MS} ms or more",
                percentiles(latencies),
                ", ".join(f"{requests[kind]:,} {kind}s" for kind in DOLLARS_PER_MILLION),
                f"${cost * 86_400 / seconds:.2f} a day",
            ]

    def _read_paced(self, keys: list[str]) -> list[float]:
        """Returns the seconds that each file took."""
        latencies, due = [], time.monotonic()
        for key in keys:
            due += 1 / OPENS_PER_SECOND
            if self.cancelled.wait(due - time.monotonic()):
                raise RuntimeError("interrupted")
            start = time.monotonic()
            read(self._host, self._bucket, key)
            latencies.append(time.monotonic() - start)
        return latencies
