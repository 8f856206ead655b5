"""orders.py append|read DIRECTORY: appends parts to a table, or reads it again and again.

Both end when the directory has a file _STOP. The rows of a part follow from its number, so the
reader can check every byte.
"""

import hashlib
import io
import os
import sys
import time
from functools import cache
from pathlib import Path

# This many parts are written at once, and then one every two seconds.
FIRST_PARTS = 150
REGIONS = 4


def content(part: int) -> bytes:
    # The first part is large enough for a multipart upload.
    rows = 20_000 if part else 2_000_000
    text = io.BytesIO()
    text.writelines(b"%d,%d\n" % (part, row) for row in range(rows))
    return text.getvalue()


@cache
def checksum(part: int) -> bytes:
    return hashlib.sha256(content(part)).digest()


def append(table: Path) -> None:
    part = 0
    while "_STOP" not in os.listdir(table):
        path = table / f"region-{part % REGIONS}" / f"{part:06}.csv"
        path.parent.mkdir(exist_ok=True)
        draft = path.with_suffix(".tmp")
        draft.write_bytes(content(part))
        draft.rename(path)
        with (table / "_log").open("a") as log:
            log.write(f"{part}\n")
        part += 1
        print(f"wrote {part} parts")
        if part >= FIRST_PARTS:
            time.sleep(2)


def parts(table: Path) -> list[Path]:
    # Not glob, which hides errors.
    regions = (path for path in table.iterdir() if path.name.startswith("region-"))
    return [path for region in regions for path in region.iterdir() if path.suffix == ".csv"]


def read(table: Path) -> None:
    known: set[Path] = set()
    while "_STOP" not in os.listdir(table):
        listed = parts(table)
        if missing := known.difference(listed):
            sys.exit(f"{min(missing)} has disappeared")
        known = set(listed)
        if len(known) != len(listed):
            sys.exit("a part is listed twice")
        for path in listed:
            if hashlib.sha256(path.read_bytes()).digest() != checksum(int(path.stem)):
                sys.exit(f"{path} has wrong bytes")
            time.sleep(0.01)
        print(f"checked {len(listed)} parts")
        time.sleep(0.5)


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["append", directory]:
            append(Path(directory))
        case ["read", directory]:
            read(Path(directory))
        case _:
            sys.exit(__doc__)
