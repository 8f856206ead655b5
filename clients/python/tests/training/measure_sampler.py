"""Prints the costs of the sampler for docs/reference/training.md. Run it with `pytest -s`."""

import itertools
import os
import statistics
import time

import jobs
import numpy as np
import pytest
from jobs import names
from samples import fill

from forebay import hints, homes
from forebay.torch import DistributedSampler
from forebay.torch.dealer import Table

pytestmark = pytest.mark.timeout(900)


def set_up(rank, files):
    paths = names(files)
    answers = [(f"node-{index % 2}",) for index in range(files // 1000)]
    homes.locate = lambda some, _: homes.Located(answers[: len(some)], f"node-{rank.number}")
    hints.ahead = lambda some, **_: len(some)
    start = time.process_time()
    sampler = DistributedSampler(paths, paths=paths, batch_size=24)
    created = time.process_time()
    next(iter(sampler))
    assert not rank.warnings
    return created - start, time.process_time() - created, sampler._table.homes.nbytes


def test_ten_million_files_without_the_lookups():
    with jobs.start(2) as job:
        creation, shuffle, size = max(job.call(set_up, 10_000_000))
    print(f"\ncreation {creation:.1f} s of CPU, first sample {shuffle:.1f} s, table {size} bytes")


@pytest.mark.parametrize("copies", [1, 2])
def test_a_step_of_24576_samples(copies, monkeypatch):
    monkeypatch.setattr(hints, "ahead", lambda some, **_: len(some))
    paths, nodes, ranks, batch = names(10_000_000), 128, 1024, 24
    sampler = DistributedSampler(paths, ranks, 0, paths=paths, batch_size=batch)
    sampler._table = Table(
        np.repeat(np.arange(1, nodes + 1, dtype=np.uint16), ranks // nodes),
        np.random.default_rng(0).integers(1, nodes + 1, (len(paths), copies), np.uint16),
    )
    samples, times = iter(sampler), []
    next(samples)
    for _ in range(300):
        start = time.process_time()
        assert len(list(itertools.islice(samples, batch))) == batch
        times.append(1000 * (time.process_time() - start))
    median, slowest = statistics.median(times), max(times)
    print(f"\n{copies} homes: median {median:.1f} ms of CPU, slowest {slowest:.1f} ms")


def cpu_seconds_of_children():
    """Returns the CPU time of each running child process, by its role."""
    seconds = {}
    with open(f"/proc/self/task/{os.getpid()}/children") as children:
        for pid in children.read().split():
            with open(f"/proc/{pid}/cmdline") as command, open(f"/proc/{pid}/stat") as stat:
                role = command.read().split("\0")[1]
                ticks = sum(map(int, stat.read().rpartition(")")[2].split()[11:13]))
            seconds[role] = seconds.get(role, 0) + ticks / os.sysconf("SC_CLK_TCK")
    return {**seconds, "rank": time.process_time()}


def test_lookups_in_a_volume(start_cluster, bed):
    files = 200_000
    cluster = start_cluster(fill(bed.directory("store"), files), nodes=4)
    paths = [entry.path for entry in os.scandir(cluster.mounts[0])]
    before, start = cpu_seconds_of_children(), time.monotonic()
    assert all(homes.locate(paths).homes)
    print(f"\n{files / (time.monotonic() - start):.0f} files/s")
    after = cpu_seconds_of_children()
    for role in "rank", "node", "master":
        print(f"{role}: {1e6 * (after[role] - before[role]) / files:.1f} µs of CPU for each file")
