"""Clusters for the tests of the web pages and of the dashboards."""

import os
import random
from types import SimpleNamespace

import pytest
from api import fetch
from daemons import until
from testbed import testbed

HOSTILE = "<img src=x onerror=alert(1)>\"'&amp; ?#%2F+\u202e\x1b[2J.jpg"
FILES = {
    **{f"imagenet/train/n{n // 120:08}/{n:05}.jpg": 110_000 + n for n in range(360)},
    **{f"checkpoints/run-7/step-{n}000.safetensors": 24 << 20 for n in range(1, 4)},
    **{f"warehouse/orders/part-{n:03}.parquet": 3 << 20 for n in range(12)},
    f"imagenet/{HOSTILE}": 10,
}


def start(bed, *arguments):
    processes = bed.playground(*arguments)
    master = processes[0]["address"]
    return SimpleNamespace(bed=bed, processes=processes, master=master, url=bed.ui(master))


@pytest.fixture(scope="session")
def empty():
    with testbed() as bed:
        yield start(bed, f"/nothing={bed.directory('store')}", "--workers=0", "--mounts=0")


@pytest.fixture(scope="session")
def busy():
    """Three prefixes of a bucket that were read on two nodes, and a queue that does not answer."""
    with testbed() as bed:
        store, files = bed.minio(), bed.directory("files")
        for name, size in FILES.items():
            (files / name).parent.mkdir(parents=True, exist_ok=True)
            (files / name).write_bytes(random.randbytes(size))
        names = sorted(os.listdir(files))
        options = [
            f"endpoint={store}",
            "write=through",
            f"/warehouse:events=sqs:http://127.0.0.1:{bed.reserve_port()}/1/orders",
        ]
        flags = [
            "--workers=2",
            "--mounts=2",
            "--tier-size=256MiB",
            *(f"--option={it}" for it in options),
        ]
        cluster = start(bed, *(f"/{name}=s3://lake/{name}" for name in names), *flags)
        fs = ["fs", f"--master={cluster.master}"]
        bed.forebay(*fs, "mount", "/files", files)
        for name in names:
            bed.forebay(*fs, "cp", f"/files/{name}", f"/{name}")
        bed.forebay(*fs, "unmount", "/files")
        mounts = [it["mount_point"] for it in cluster.processes if it["role"] == "fuse"]

        def read(count):
            for name in random.choices([it for it in FILES if "part-00" not in it], k=count):
                with open(f"{random.choice(mounts)}/{name}", "rb") as file:
                    file.read()

        cluster.read = read
        read(5_000)
        bed.forebay(*fs, "load", "/checkpoints")
        until(lambda: fetch(f"{cluster.url}api/v1/usage")["total"]["traffic"]["opens"] > 4_000)
        until(lambda: fetch(f"{cluster.url}api/v1/overview")["problems"]["total"])
        yield cluster
