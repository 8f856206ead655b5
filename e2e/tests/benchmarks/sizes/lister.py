"""lister.py DIRECTORY COUNT: lists a directory of store.py, and checks that each name comes once.

It prints `open` after the first name, holds the listing until it gets SIGUSR1, and prints
`complete` after the last name. Pods run this file alone.
"""

import os
import signal
import sys
from itertools import chain

NUMBER = slice(len("n00000000_"), -len(".JPEG"))


def main(directory: str, count: str) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    seen = bytearray(int(count))
    with os.scandir(os.fsencode(directory)) as entries:
        first = next(entries)
        print("open", flush=True)
        signal.sigwait([signal.SIGUSR1])
        for entry in chain([first], entries):
            seen[int(entry.name[NUMBER])] += 1
    if seen.count(1) != len(seen):
        sys.exit(f"{seen.count(1)} of {count} names were listed once, and {seen.count(0)} never")
    print("complete")


if __name__ == "__main__":
    main(*sys.argv[1:])
