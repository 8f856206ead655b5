"""A walk finds more names than the master's disk holds."""

import shutil
import time
from pathlib import Path

from daemons import kill
from testbed import Testbed

from ..cluster import LimitedCluster, read
from ..machine import MIB, file_system
from ..scale import Scale
from ..store import Bucket
from ..table import Table

WARNING = "of its disk"
POLL_SECONDS = 0.25
STALL_SECONDS = 120
# Far fewer bytes than a name takes, so that the walk cannot fit.
BYTES_PER_NAME = 25


def run(bed: Testbed, table: Table, scale: Scale) -> None:
    size = max(scale.count(384), 32) * MIB
    disk = file_system(bed, size, inodes=4096)
    known, huge = Bucket("known", 1, 10), Bucket("huge", size // BYTES_PER_NAME // 1_000, 1_000)
    cluster = LimitedCluster(bed, table, disk=disk)
    cluster.add_worker()
    cluster.mount(known)
    cluster.load(known.label).check()
    cluster.mount(huge)
    host = cluster.add_host()
    test = f"a walk of {len(huge):,} names, master's disk of {size // MIB} MiB"
    with cluster.row(test) as figures:
        walk(cluster, huge, disk, figures)
        try:
            read(host, known, known[0])
            figures.append("a known file is readable")
        except OSError as error:
            figures.append(f"reading a known file: {error.strerror}")
        figures.append(f"`fs unmount` {cluster.run('fs', 'unmount', f'/{huge.label}').outcome()}")


def percent_used(disk: Path) -> float:
    usage = shutil.disk_usage(disk)
    return 100 * usage.used / (usage.used + usage.free)


def walk(cluster: LimitedCluster, bucket: Bucket, disk: Path, figures: list[str]) -> None:
    master, load = (
        cluster.leader(),
        cluster.spawn("fs", "load", "--metadata-only", f"/{bucket.label}"),
    )
    names, last_added, used_then, peak = 0, time.monotonic(), 0.0, 0.0
    ended = warned = False
    while not ended and time.monotonic() - last_added < STALL_SECONDS:
        ended = load.ends_within(POLL_SECONDS)
        used = percent_used(disk)
        peak = max(peak, used)
        # A walk may go on after the first refusal, while a compaction changes the usage.
        if (added := master.metric("entries_added_total")) > names:
            names, last_added, used_then = added, time.monotonic(), used
        if not warned:
            report = cluster.run("report", "/").output().splitlines()
            if lines := [line.strip() for line in report if WARNING in line]:
                warned = True
                figures.append(f'warning at {used:.0f} % and {names:,} names: "{lines[0]}"')
    kill(load.child)
    if not warned:
        figures.append("no warning")
    figures.append(f"the last of {names:,} names added at {used_then:.0f} % (peak {peak:.0f} %)")
    if not ended:
        figures.append(f"the walk was killed after {STALL_SECONDS} s without a new name")
    figures.append(f"`fs load` {load.outcome()}")
