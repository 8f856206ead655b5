"""Eight programs hold listings of one very long directory at once."""

import signal
import subprocess
import sys
import time

from daemons import kill
from testbed import Testbed

from .. import lister
from ..cluster import LimitedCluster
from ..machine import Cgroup, require_disk
from ..scale import Scale
from ..store import Bucket
from ..table import Table, progress

PROGRAMS = 8


def run(bed: Testbed, table: Table, scale: Scale) -> None:
    bucket = Bucket("flat", 1, scale.count(10_000_000))
    require_disk(bed, len(bucket) * 250)
    cluster = LimitedCluster(bed, table)
    cluster.add_worker()
    cluster.mount(bucket)
    with cluster.row(f"the master loads one directory of {len(bucket):,} names") as figures:
        start = time.monotonic()
        cluster.load(bucket.label, "--metadata-only").check()
        figures.append(f"{time.monotonic() - start:,.1f} s")
        figures.append(f"{cluster.store.counts()['LIST']:,} LISTs")

    with cluster.row(f"{PROGRAMS} programs list that directory") as figures:
        path = (cluster.add_host().root / bucket.label / bucket[0]).parent
        # Resolving the path may list its parents, which must not count.
        path.stat()
        # The programs share a limit, which bounds the kernel's inodes for the names.
        command = Cgroup(bed).wrap(sys.executable, lister.__file__, path, str(len(bucket)))
        before, start, programs = cluster.master_calls(), time.monotonic(), []
        # They start one by one, because simultaneous calls would share a transfer anyway.
        for _ in range(PROGRAMS):
            program = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            bed.cleanup.callback(kill, program)
            programs.append(program)
            expect(program, "open")
        figures.append(f"all open after {time.monotonic() - start:,.1f} s")
        for program in programs:
            program.send_signal(signal.SIGUSR1)
        for program in programs:
            expect(program, "complete")
        figures.append(f"each has seen every name after {time.monotonic() - start:,.1f} s")
        figures.append(f"ReadDir calls: {(cluster.master_calls() - before)['ReadDir']}")


def expect(program: subprocess.Popen[bytes], state: str) -> None:
    assert program.stdout is not None
    line = program.stdout.readline()
    if line.decode().strip() != state:
        reason = (line + program.stdout.read()).decode().strip().rpartition("\n")[2]
        raise RuntimeError(f"a program ended with status {program.wait()}: {reason}")
    progress(f"a listing is {state}")
