"""Reads from another worker, from the own disk, and from four caches that are too small."""

import os
import random
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from cluster import Host
from forebay import PrefetchSampler
from sizes.cluster import ComputedCluster
from sizes.machine import MIB, drop_pages, require_disk
from sizes.pair import SMALL_TIER, Pair
from sizes.store import Bucket

from .floor import Floor
from .trial import Trial, read, report, report_rates, seconds, write

NODES = 4
# Number and size of the files.
MIXED = {"small": (4_000, 110_000), "medium": (512, MIB), "large": (32, 16 * MIB)}


def small(trial: Trial) -> None:
    from_peer(trial, "110 KB", trial.scale.count(600), 110_000, target=0.5)


def large(trial: Trial) -> None:
    from_peer(trial, "32 MiB", trial.scale.count(8), 32 * MIB, target=0.7)


def far_paths(trial: Trial, pair: Pair, keys: list[str]) -> list[str]:
    """Loads the objects, of which the near node then knows only the names. Shuffles them."""
    pair.fill_near_cache()
    trial.mount(pair, "data")
    pair.load("data").check()
    paths = [f"{pair.host.root}/{key}" for key in random.Random(0).sample(keys, len(keys))]
    for path in paths:
        os.stat(path)
    return paths


def from_peer(trial: Trial, label: str, count: int, size: int, target: float) -> None:
    """Each round reads `count` files that the near node has never opened."""
    total = trial.rounds * count * size
    require_disk(trial.bed, 2 * (total + SMALL_TIER))
    keys = trial.upload("data", trial.rounds * count, size)
    pair = Pair(trial.bed, near=SMALL_TIER)
    paths = far_paths(trial, pair, keys)
    floor = Floor(trial.bed, pair)
    floor.write("file", size)
    unit, amount = ("files/s", count) if size < MIB else ("MiB/s", count * size / MIB)

    cpu_seconds = []

    def forebay(turn: int) -> float:
        before = pair.cpu_seconds()
        taken = seconds(read_all, paths[turn :: trial.rounds], size)
        cpu_seconds.append(pair.cpu_seconds() - before)
        return amount / taken

    def bare(_: int) -> float:
        return amount / seconds(lambda: [floor.read("file", size) for _ in range(count)])

    test, before = f"{label} files from another worker", pair.near.written_bytes()
    trial.compare(f"{test}, own cache full", unit, target, forebay, bare)
    written = (pair.near.written_bytes() - before) / total
    report(f"{test}: written to the own disk", f"{100 * written:.0f} %", target="0 %")
    report(f"{test}: Forebay's CPU for each", f"{1000 * median(cpu_seconds) / count:.2f} ms")


def read_all(paths: Iterable[str], size: int) -> None:
    for path in paths:
        read(path, size)


def hints(trial: Trial) -> None:
    """One reader over a link with a delay, beside the same link without."""
    count, size = trial.scale.count(1_200), 110_000
    require_disk(trial.bed, 6 * trial.rounds * count * size + 2 * SMALL_TIER)
    keys = trial.upload("data", 2 * trial.rounds * count, size)
    pairs = [Pair(trial.bed, near=SMALL_TIER, delay_ms=delay) for delay in (1, 0)]
    paths = [far_paths(trial, pair, keys) for pair in pairs]

    def rate(some: list[str], has_hints: bool) -> float:
        order = PrefetchSampler(range(count), some) if has_hints else range(count)
        return count / seconds(read_all, (some[index] for index in order), size)

    for has_hints in False, True:
        rates: list[list[float]] = [[], []]
        for turn in range(trial.rounds):
            start = (2 * turn + has_hints) * count
            for side in (0, 1)[:: -1 if turn % 2 else 1]:
                rates[side].append(rate(paths[side][start : start + count], has_hints))
        test = f"110 KB files over a link of 1 ms, {'with' if has_hints else 'without'} hints"
        report_rates(test, "files/s", 0.8 if has_hints else 0, *rates)


def sequential(trial: Trial) -> None:
    size = trial.scale.count(512) * MIB
    require_disk(trial.bed, 3 * size)
    native = trial.bed.directory("native") / "file"
    write(native, size)
    [key] = trial.upload("data", 1, size)
    pair = Pair(trial.bed, far=SMALL_TIER, writable=True)

    def cold(path: Path) -> float:
        drop_pages(path, native, pair.tiers)
        return size / MIB / seconds(read, path, size)

    def measure(test: str, target: float) -> None:
        pair.load("data").check()
        # A new FUSE host has the current options of the mount, and no open file.
        host = pair.add_host(writable=True)
        path = host.root / key
        read(path, size)
        trial.compare(test, "MiB/s", target, lambda _: cold(path), lambda _: cold(native))
        host.process.stop()

    test = f"cold sequential read of {size // MIB} MiB, writable mount"
    trial.mount(pair, "data", "write=back")
    measure(test, 0.7)
    test += " with `readers=snapshot`"
    try:
        trial.mount(pair, "data", "write=back", "readers=snapshot")
    except RuntimeError as refusal:
        if "readers" not in str(refusal):
            raise
        report(test, "not supported", target="ratio ≥ 0.95")
    else:
        measure(test, 0.95)


def hits(trial: Trial) -> None:
    buckets = [Bucket(name, 1, trial.scale.count(n), size) for name, (n, size) in MIXED.items()]
    files = [(f"{one.label}/{key}", one.size) for one in buckets for key in one.sample(len(one))]
    total = sum(size for _, size in files)
    require_disk(trial.bed, total // 2)
    cluster = ComputedCluster(trial.bed, tls=True)
    for _ in range(NODES):
        cluster.add_worker(size=total // 2 // NODES)
    for bucket in buckets:
        cluster.mount(bucket)
    hosts = [cluster.add_host(node=node) for node in range(NODES)]
    cluster.await_feature_level()

    def read_share(host: Host, share: list[tuple[str, int]]) -> None:
        for name, size in share:
            # Pages that the kernel keeps would count as hits.
            read(host.root / name, size, drop=True)

    def fetched_in_epoch(seed: int) -> int:
        before = cluster.store.counts()["bytes"]
        order = random.Random(seed).sample(files, len(files))
        with ThreadPoolExecutor(NODES) as pool:
            list(pool.map(read_share, hosts, (order[node::NODES] for node in range(NODES))))
        return cluster.store.counts()["bytes"] - before

    _, *later = map(fetched_in_epoch, range(3))
    capacity = sum(worker.metric("tier_quota_bytes") for worker in cluster.running("worker"))
    test = f"hit ratio on {NODES} nodes, mixed sizes of twice the cache"
    report(test, f"{1 - sum(later) / len(later) / total:.2f}", f"{capacity / total:.2f}", "≥ 0.42")
