"""One file over links that limit each connection, as the networks and stores of clouds do."""

from lake import client
from presigned import presign, transfer
from sizes.machine import GIB, MIB, require_disk
from sizes.pair import Pair

from .floor import Floor
from .trial import Trial, read, report_rates, seconds, write
from .writes import TWO_COPIES, await_object

# Bytes per second. It is so low that two cores can fill more than eight connections.
LIMIT = 8 * MIB
FLOOR_BYTES = 8 * MIB


def report(test: str, size: int, taken: float, floor_taken: float) -> None:
    test = f"{LIMIT // MIB} MiB/s per connection: {size // MIB} MiB {test}"
    report_rates(test, "MiB/s", 6, [size / MIB / taken], [FLOOR_BYTES / MIB / floor_taken])


def links(trial: Trial) -> None:
    size = trial.scale.count(128) * MIB
    require_disk(trial.bed, 8 * size)
    keys = trial.upload("in", 2, size)
    pair = Pair(trial.bed, near=max(GIB, 8 * size), writable=True, link=LIMIT)
    trial.mount(pair, "in")
    output = trial.mount(pair, "out", *TWO_COPIES) / "file"
    pair.load("in").check()
    floor = Floor(trial.bed, pair, LIMIT)
    sent = seconds(floor.write, "file", FLOOR_BYTES)
    received = seconds(floor.read, "file", FLOOR_BYTES)
    for test, host, key in [
        ("from a worker to a node without one", pair.add_host(node=None), keys[0]),
        ("from another worker into the own cache", pair.host, keys[1]),
    ]:
        before = pair.links[1].traffic()
        taken = seconds(read, host.root / key, size)
        if pair.links[1].traffic() - before < size:
            raise RuntimeError(f"the read {test} bypassed the link")
        report(test, size, taken, received)
    report("to the second copy", size, seconds(write, output, size), sent)


def store(trial: Trial) -> None:
    size = trial.scale.count(256) * MIB
    require_disk(trial.bed, 4 * size)
    [key] = trial.upload("data", 1, size)
    limited = trial.bed.proxy(trial.minio.endpoint, rate=LIMIT)
    pair = Pair(trial.bed, far=GIB, writable=True)
    root, s3 = trial.mount(pair, "data", "write=through", store=limited), client(limited)
    sent = seconds(transfer, "PUT", [presign(s3, "put_object", "floor")], 1, bytes(FLOOR_BYTES))
    received = seconds(transfer, "GET", [presign(s3, "get_object", "floor")], 1)
    report("from the store", size, seconds(read, pair.host.root / key, size), received)
    taken = seconds(write, root / "new", size)
    await_object(trial, pair, "data/new", size)
    report("to the store", size, taken, sent)
