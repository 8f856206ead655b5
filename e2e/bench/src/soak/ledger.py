"""ledger.py DIRECTORY SEED: changes files until its input ends, and prints what was acknowledged.

A line is a name and the runs of its content, each NUMBER:COUNT, or "-" if the file was removed. It is printed when the
file will not change again. After a failed call anything may be there, and the line is "failed ERRNO".
Files are also read back, because a later change would hide wrong bytes. Then the line is "wrong WHAT".
"""

import itertools
import os
import random
import select
import sys
import time

root, rng = sys.argv[1], random.Random(sys.argv[2])


def write(file):
    number = rng.getrandbits(64)
    count = rng.randint(1, 200_000 if rng.random() < 0.005 else 2_000)
    file.write(number.to_bytes(8, "big") * count)
    return f"{number}:{count}"


def overwrite(path, _):
    with open(path, "wb") as file:
        return [write(file)]


def append(path, runs):
    with open(path, "ab") as file:
        synced = write(file)
        file.flush()
        os.fsync(file.fileno())
        return [*runs, synced, write(file)]


def replace(path, _):
    runs = overwrite(f"{path}.tmp", [])
    os.rename(f"{path}.tmp", path)
    return runs


def remove(path, _):
    os.remove(path)
    return []


def check(path, runs):
    numbers = (map(int, run.split(":")) for run in runs)
    expected = b"".join(number.to_bytes(8, "big") * count for number, count in numbers)
    try:
        with open(path, "rb") as file:
            found = file.read()
    except FileNotFoundError:
        found = b""
    except OSError:
        return
    if found != expected:
        now = time.strftime("%T", time.gmtime())
        print(f"wrong {path} has {len(found)} bytes at {now}, and not the {len(expected)} that were written")


names = (f"{number // 100}/{number}" for number in itertools.count())
files = {}
while not select.select([sys.stdin], [], [], rng.uniform(0, 0.5))[0]:
    if len(files) < 4:
        files[next(names)] = []
    name = rng.choice(list(files))
    path, runs = f"{root}/{name}", files.pop(name)
    try:
        os.makedirs(os.path.dirname(path), exist_ok=True)
        runs = rng.choice([overwrite, append, replace] * 2 + [remove] * bool(runs))(path, runs)
        if runs and rng.random() < 0.5:
            check(path, runs)
    except OSError as error:
        print("failed", error.errno)
        continue
    if rng.random() < 0.3:
        print(name, *runs or "-")
    else:
        files[name] = runs
for name, runs in files.items():
    print(name, *runs or "-")
