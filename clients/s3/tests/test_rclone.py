"""rclone, unmodified, on the gateway."""

import hashlib
import random
import subprocess
from pathlib import Path

from lake import Lake, digest
from testbed import Service

FILES = {f"{n % 3}/{n % 2}/größe {n}+.bin": random.Random(n).randbytes(n * 1000) for n in range(40)}
FILES["large"] = random.Random(0).randbytes(12 << 20)
HASHES = {name: digest(content) for name, content in FILES.items()}


def rclone(lake: Lake, service: Service, *arguments: str | Path) -> str:
    remote = {"TYPE": "s3", "PROVIDER": "Other", "ENV_AUTH": "true", "ENDPOINT": service.endpoint}
    variables = {f"RCLONE_CONFIG_FOREBAY_{name}": value for name, value in remote.items()}
    # Without retries, so that no failure of the gateway is hidden.
    options = ["--config=", "--retries=1", "--low-level-retries=1", "--s3-upload-cutoff=8M"]
    environment = lake.bed.environment | service.variables | variables
    return subprocess.check_output(["rclone", *options, *arguments], env=environment, text=True)


def hashes(output: str) -> dict[str, str]:
    return {name: value for value, name in (line.split("  ") for line in output.splitlines())}


def test_a_tree_is_read_from_the_store_only_once(lake: Lake) -> None:
    for name, content in FILES.items():
        lake.put(f"tree/{name}", content)
    gateway, tree = lake.serve(writable=False), "forebay:events/tree"

    def read() -> dict[str, str]:
        return hashes(rclone(lake, gateway, "hashsum", "sha256", "--download", tree))

    assert lake.read_twice(read) == [HASHES] * 2
    sums = {name: hashlib.md5(content).hexdigest() for name, content in FILES.items()}
    assert hashes(rclone(lake, gateway, "md5sum", "--fast-list", tree)) == sums


def test_a_tree_is_synchronized_moved_and_purged(lake: Lake, tmp_path: Path) -> None:
    for name, content in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
    lake.put("tree/obsolete/file", b"1")
    gateway = lake.serve()

    def stored(directory: str) -> dict[str, str]:
        return {key: digest(lake.get(f"{directory}/{key}")) for key in lake.keys(directory)}

    rclone(lake, gateway, "sync", tmp_path, "forebay:events/tree")
    assert stored("tree") == HASHES
    # rclone keeps the times of files in their metadata, so it finds nothing to do.
    before = lake.requests()
    rclone(lake, gateway, "sync", tmp_path, "forebay:events/tree")
    assert lake.requests() == before
    rclone(lake, gateway, "move", "forebay:events/tree", "forebay:events/moved")
    assert (stored("tree"), stored("moved")) == ({}, HASHES)
    rclone(lake, gateway, "check", "--download", tmp_path, "forebay:events/moved")
    rclone(lake, gateway, "purge", "forebay:events/moved")
    assert lake.keys("moved") == []
