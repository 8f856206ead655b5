"""One gateway serves thousands of connections of hundreds of tenants."""

from testbed import Testbed, testbed

from ..cluster import LimitedCluster
from ..machine import GIB, MIB, require_disk
from ..scale import Scale
from ..store import Bucket
from ..table import Table, percentiles
from ..tenants import announce, presigned_get
from ..traffic import SLOW_READ_BYTES, SLOW_READ_SECONDS, Target, Traffic

SLOW_KIB_PER_SECOND = SLOW_READ_BYTES // SLOW_READ_SECONDS >> 10
# Description, objects per bucket, their size, and whether the clients are slow.
VARIANTS = [
    ("64 KiB objects", 10, 64 << 10, False),
    (f"4 MiB objects read at {SLOW_KIB_PER_SECOND} KiB/s", 1, 4 * MIB, True),
]


def run(bed: Testbed, table: Table, scale: Scale) -> None:
    tenants, connections, seconds = scale.count(300), scale.count(16_000), scale.seconds(60)
    require_disk(bed, tenants * 4 * MIB)
    for objects, files, size, slow in VARIANTS:
        buckets = [Bucket(f"tenant{n}", 1, files, size) for n in range(tenants)]
        test = f"gateway with {connections:,} connections to {tenants} buckets, {objects}"
        with testbed() as own_bed:
            cluster = LimitedCluster(own_bed, table)
            with cluster.row(test) as figures:
                port, targets = serve(cluster, buckets)
                targets = [targets[n % len(targets)] for n in range(connections)]
                before = cluster.store.counts()
                tally = Traffic(port, seconds, slow).run(targets)
                errors = ", ".join(f"{kind} ({count:,})" for kind, count in tally.errors.items())
                rate = len(tally.response_seconds) / tally.seconds
                figures += [
                    f"{tally.admitted:,} connections answered in the run of {seconds:.0f} s",
                    f"{tally.served:,} served completely after {tally.seconds:.0f} s",
                    f"errors: {errors or 0}",
                    f"{rate:,.0f} requests/s",
                    f"header {percentiles(tally.header_seconds)}",
                    f"whole response {percentiles(tally.response_seconds)}",
                    f"{(cluster.store.counts() - before)['GET']:,} GETs of the store",
                ]


def serve(cluster: LimitedCluster, buckets: list[Bucket]) -> tuple[int, list[Target]]:
    """Caches the buckets and starts a gateway. Returns its port, and a request for each object."""
    cluster.add_worker(size=GIB + 2 * sum(len(bucket) * bucket.size for bucket in buckets))
    for bucket in buckets:
        cluster.mount(bucket)
    cluster.load("").check()
    announce(cluster.addresses[0], buckets)
    port = cluster.add_gateway()
    return port, [
        Target(presigned_get(f"127.0.0.1:{port}", bucket, key), bucket.seed(key), bucket.size)
        for key in buckets[0].sample(len(buckets[0]))
        for bucket in buckets
    ]
