"""Writes with two copies, uploads through the gateway, and the removal of a tree."""

import os

from lake import client
from presigned import puts_per_second
from sizes.machine import MIB, require_disk, run
from sizes.pair import Pair
from testbed import Service, key_in

from .floor import Floor
from .trial import Trial, report, report_rates, seconds, write

TWO_COPIES = "write=back", "copies=2"
RECORD = 4096
STORE_DELAY_MS = 20


def create(trial: Trial) -> None:
    # More than a worker keeps dirty, so the rate includes the wait for uploads.
    count = trial.scale.count(2_000)
    pair = Pair(trial.bed, writable=True)
    root, floor = trial.mount(pair, "data", *TWO_COPIES), Floor(trial.bed, pair)

    def forebay(turn: int) -> float:
        os.mkdir(f"{root}/{turn}")
        taken = seconds(lambda: [write(f"{root}/{turn}/{n}", RECORD) for n in range(count)])
        await_object(trial, pair, f"data/{turn}/{count - 1}", RECORD)
        return count / taken

    def bare(turn: int) -> float:
        return count / seconds(lambda: [floor.write(f"{turn}-{n}", RECORD) for n in range(count)])

    trial.compare("create 4 KiB with two copies", "files/s", 0.25, forebay, bare)


def checkpoint(trial: Trial) -> None:
    size = trial.scale.count(512) * MIB
    require_disk(trial.bed, 5 * size)
    pair = Pair(trial.bed, writable=True)
    root, floor = trial.mount(pair, "data", *TWO_COPIES), Floor(trial.bed, pair)

    def touch_memory() -> None:
        """Both sides get pages that were just freed, because a hypervisor maps others slowly."""
        write(trial.bed.work / "pages", 2 * size)
        os.unlink(trial.bed.work / "pages")

    def forebay(turn: int) -> float:
        touch_memory()
        taken = seconds(write, root / str(turn), size)
        await_object(trial, pair, f"data/{turn}", size)
        pair.run("fs", "free", "/data").check()
        os.unlink(root / str(turn))
        return size / MIB / taken

    def bare(_: int) -> float:
        touch_memory()
        taken = seconds(floor.write, "file", size)
        floor.remove("file")
        return size / MIB / taken

    test = f"checkpoint of {size // MIB} MiB with two copies, until `close` returns"
    trial.compare(test, "MiB/s", 0.9, forebay, bare)


def append(trial: Trial) -> None:
    size = trial.scale.count(64) * MIB
    store = trial.bed.proxy(trial.minio.endpoint)
    pair = Pair(trial.bed, writable=True, link=0)
    path = trial.mount(pair, "data", *TWO_COPIES, store=store) / "log"
    write(path, size)
    await_object(trial, pair, "data/log", size)

    def traffic() -> tuple[int, int]:
        return sum(link.traffic() for link in pair.links), store.traffic()

    before = traffic()
    taken = seconds(write, path, RECORD, os.O_APPEND)
    await_object(trial, pair, "data/log", size + RECORD)
    to_peer, to_store = ((new - old) >> 10 for new, old in zip(traffic(), before, strict=True))
    test, appended = f"append 4 KiB to {size // MIB} MiB", f"{RECORD >> 10} KiB"
    report(f"{test}: bytes to the other worker", f"{to_peer:,} KiB", appended, "≤ 64 KiB")
    report(f"{test}: bytes to the store", f"{to_store:,} KiB", appended, "one part")
    report(f"{test}: until `close` returns", f"{1000 * taken:,.1f} ms")


def put(trial: Trial) -> None:
    total, connections = trial.scale.count(4) * 64 * MIB, 4
    require_disk(trial.bed, 6 * trial.rounds * total)
    store = trial.bed.proxy(trial.minio.endpoint, STORE_DELAY_MS)
    pair, key_file = Pair(trial.bed), trial.bed.directory("key") / "key"
    trial.mount(pair, "lake", "write=through", store=store)
    port = pair.add_gateway(key_file=key_file)
    gateway = Service(f"http://127.0.0.1:{port}", *key_in(key_file.read_text()))

    def measure(size: int) -> None:
        def rate(service: Service) -> float:
            return puts_per_second(client(service), total // size, size, connections) * size / MIB

        test = f"PUTs of {size // MIB} MiB through the gateway, store at {STORE_DELAY_MS} ms"
        trial.compare(test, "MiB/s", 0.9, lambda _: rate(gateway), lambda _: rate(store))

    measure(16 * MIB)
    # Only larger bodies are uploaded while they arrive.
    measure(64 * MIB)


def remove(trial: Trial) -> None:
    # `rm` deletes one file after the other, so a smaller tree shows its rate.
    many, few = trial.scale.count(1_000), trial.scale.count(100)
    trial.upload("data/many", many, RECORD)
    trial.upload("data/few", few, RECORD)
    store = trial.bed.proxy(trial.minio.endpoint, STORE_DELAY_MS)
    pair = Pair(trial.bed, writable=True)
    root = trial.mount(pair, "data", *TWO_COPIES, store=store)
    pair.load("data", "--metadata-only").check()
    os.sync()
    serial = few / seconds(run, "rm", "-r", root / "few")
    batched = many / seconds(lambda: pair.run("fs", "rm", "-r", "/data/many").check())
    if any(left["Size"] for left in trial.s3.list_objects_v2(Bucket="lake").get("Contents", [])):
        raise RuntimeError("the store still has removed files")
    test = f"`fs rm -r` against `rm -r`, store at {STORE_DELAY_MS} ms"
    report_rates(test, "files/s", 30, [batched], [serial])


def await_object(trial: Trial, pair: Pair, key: str, size: int) -> None:
    """Waits for all uploads, and checks the size of one object."""
    pair.await_uploads()
    if (stored := trial.s3.head_object(Bucket="lake", Key=key)["ContentLength"]) != size:
        raise RuntimeError(f"the store has {stored} of {size} bytes of {key}")
