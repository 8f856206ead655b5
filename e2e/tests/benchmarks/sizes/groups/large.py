"""One file that fits into the cluster, but into none of its workers."""

import time

from testbed import Testbed

from ..cluster import LimitedCluster
from ..machine import GIB, require_disk
from ..scale import Scale
from ..store import Bucket, is_content
from ..table import Table

WORKERS = 4
SAMPLES = 40


def run(bed: Testbed, table: Table, scale: Scale) -> None:
    bucket = Bucket("large", 1, 1, scale.count(20 * GIB))
    # An extent has one home, so even a scaled tier must hold one.
    tier = max(bucket.size // 2, GIB * 5 // 4)
    require_disk(bed, bucket.size)
    cluster = LimitedCluster(bed, table)
    workers = [cluster.add_worker(size=tier) for _ in range(WORKERS)]
    cluster.mount(bucket)
    path = f"{bucket.label}/{bucket[0]}"
    test = f"{bucket.size / GIB:.3g} GiB in one file, {WORKERS} workers of {tier / GIB:.3g} GiB"
    with cluster.row(test) as figures:
        start = time.monotonic()
        outcome = cluster.load(path).outcome()
        figures.append(f"`fs load` ({time.monotonic() - start:,.0f} s) {outcome}")
        loaded = cluster.store.counts()
        figures.append(f"fetched {loaded['bytes'] / bucket.size:.3f} times its size")
        held = ", ".join(f"{worker.metric('tier_used_bytes') / GIB:.2f}" for worker in workers)
        figures.append(f"the workers hold {held} GiB")
        location = cluster.run("fs", "location", f"/{path}").check()
        figures.append(f"`fs location`: {' / '.join(location.splitlines())}")
        with open(cluster.add_host().root / path, "rb", buffering=0) as file:
            for sample in range(SAMPLES):
                offset = file.seek(bucket.size * sample // SAMPLES)
                data = file.read(4096)
                if not data or not is_content(data, bucket.seed(bucket[0]), offset):
                    raise RuntimeError(f"wrong bytes at offset {offset}")
        gets = (cluster.store.counts() - loaded)["GET"]
        figures.append(f"{gets} GETs for {SAMPLES} verified reads across the file")
