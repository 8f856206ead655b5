"""What freezing costs beyond a listing of the same files."""

import time
from collections.abc import Callable

from testbed import Testbed

from ..cluster import LimitedCluster
from ..machine import GIB, require_disk
from ..scale import Scale
from ..store import Bucket
from ..table import Table

STORE_DELAY_MS = 20


def run(bed: Testbed, table: Table, scale: Scale) -> None:
    require_disk(bed, scale.count(GIB))
    cluster = LimitedCluster(bed, table)
    cluster.add_worker()
    cluster.store.delay(STORE_DELAY_MS)
    listed, frozen = (Bucket(label, scale.count(1_000), 1_000) for label in ("listed", "frozen"))
    cluster.mount(listed)
    steps: dict[str, Callable[[], object]] = {
        "list": lambda: cluster.load(listed.label, "--metadata-only").check(),
        "freeze": lambda: cluster.mount(frozen, "frozen=v1"),
        "freeze again": lambda: cluster.mount(frozen, "frozen=v2"),
    }
    for name, step in steps.items():
        with cluster.row(f"{name}: {len(frozen):,} files, store at {STORE_DELAY_MS} ms") as figures:
            before, start = cluster.store.counts(), time.monotonic()
            step()
            seconds, requests = time.monotonic() - start, cluster.store.counts() - before
            figures.append(f"{seconds:.1f} s")
            figures += [f"{requests[kind]:,} {kind}s" for kind in ("LIST", "HEAD")]
