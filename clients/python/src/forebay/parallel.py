"""Works on several files at once, because each may wait for a store. fsspec takes them in turn."""

import itertools
import math
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import PurePath
from types import SimpleNamespace
from typing import Any

THREADS = 16

# A source and its target.
Pair = tuple[str, str]


def each[T, R](call: Callable[[T], R], items: Iterable[T]) -> list[R]:
    """Returns the results in order. After a failure, the calls that have begun still end."""
    items = list(items)
    # An executor refuses work once the main thread has ended, as in an `atexit` function.
    if len(items) < 2 or not threading.main_thread().is_alive():
        return [call(item) for item in items]
    with ThreadPoolExecutor(THREADS) as pool:
        return list(pool.map(call, items))


def each_pair(call: Callable[[str, str], object], pairs: list[Pair]) -> None:
    """Takes directories before what is in them. Keeps the whole order if a name appears twice."""
    if len({name for pair in pairs for name in pair}) < 2 * len(pairs):
        for source, target in pairs:
            call(source, target)
        return
    parents = {PurePath(target).parent for _, target in pairs}

    def turn(pair: Pair) -> float:
        target = PurePath(pair[1])
        return len(target.parts) if target in parents else math.inf

    for _, together in itertools.groupby(sorted(pairs, key=turn), turn):
        each(lambda pair: call(*pair), together)


def planned(method: Callable[..., None], fs: Any, *arguments: Any, **options: Any) -> list[Pair]:
    """Returns the files that fsspec's `get`, `put` or `copy` would transfer, without doing so."""
    pairs: list[Pair] = []

    def add(source: str, target: str, **_: Any) -> None:
        pairs.append((source, target))

    dry = SimpleNamespace(get_file=add, put_file=add, cp_file=add)
    dry.expand_path, dry.isdir, dry._strip_protocol = fs.expand_path, fs.isdir, fs._strip_protocol
    method(dry, *arguments, **options)
    return pairs
