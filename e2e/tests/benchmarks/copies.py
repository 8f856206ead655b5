"""`forebay fs cp` beside `rclone copy` between two MinIO servers, both with their defaults."""

import argparse
import random
import statistics
import subprocess
import time

from results import header, row
from testbed import Testbed, testbed

# Number and size of the files.
SETS = {"small": (2_000, 100_000), "large": (4, 128 << 20)}


def rclone(bed: Testbed, *arguments: str) -> None:
    subprocess.run(["rclone", "--quiet", "--config=", *arguments], env=bed.environment, check=True)


def measure(bed: Testbed, master: str, name: str, turn: int) -> dict[str, float]:
    """Seconds of one round. Forebay reads each copy back; rclone does so only in `check`."""
    source, ours, theirs = f"old:lake/{name}", f"{name}-{turn}", f"new:lake/rclone-{turn}"
    steps = [
        (
            "forebay",
            lambda: bed.forebay(
                "fs", "cp", "--json", f"--master={master}", f"/old/{name}", f"/new/{ours}"
            ),
        ),
        ("rclone", lambda: rclone(bed, "copy", source, theirs)),
    ][:: (-1) ** turn]
    steps.append(("check", lambda: rclone(bed, "check", "--download", source, f"new:lake/{ours}")))
    seconds = {}
    for step, run in steps:
        start = time.monotonic()
        run()
        seconds[step] = time.monotonic() - start
    rclone(bed, "delete", "new:lake")
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", choices=SETS)
    parser.add_argument("--delay-ms", type=int, default=0, help="added to each request")
    arguments = parser.parse_args()
    with testbed() as bed:
        mounts = []
        for store in "old", "new":
            endpoint = bed.minio()
            if arguments.delay_ms:
                endpoint = bed.proxy(endpoint, arguments.delay_ms).endpoint
            mounts += [f"/{store}=s3://lake", f"--option=/{store}:endpoint={endpoint}"]
            remote = {"TYPE": "s3", "PROVIDER": "Minio", "ENV_AUTH": "true", "ENDPOINT": endpoint}
            bed.environment |= {
                f"RCLONE_CONFIG_{store.upper()}_{key}": value for key, value in remote.items()
            }
        master = bed.playground(*mounts, "--option=write=through")[0]["address"]
        header("Files", "fs cp", "rclone", "Ratio", "rclone with check", "Ratio with check")
        for name in [arguments.only] if arguments.only else SETS:
            (count, size), files = SETS[name], bed.directory(name)
            for n in range(count):
                (files / str(n)).write_bytes(random.randbytes(size))
            rclone(bed, "move", "--transfers=16", str(files), f"old:lake/{name}")
            # The last listing of the bucket may be younger than the sync interval.
            bed.forebay("fs", "sync", f"--master={master}", "/old")
            rounds = [measure(bed, master, name, turn) for turn in range(arguments.rounds)]
            ours, copy, check = (
                statistics.median(it[step] for it in rounds)
                for step in ("forebay", "rclone", "check")
            )
            cells = [f"{count} of {size:,} bytes", f"{ours:.1f} s"]
            for theirs in copy, copy + check:
                cells += [f"{theirs:.1f} s", f"{theirs / ours:.2f}"]
            row(*cells)


if __name__ == "__main__":
    main()
