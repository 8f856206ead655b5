"""One simulated accelerator: threads read samples, and a step sleeps instead of computing."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from io import FileIO
from queue import SimpleQueue
from threading import Event, Lock, Semaphore
from typing import BinaryIO
from urllib.parse import urlsplit

from sizes.store import Bucket, is_content

from .orders import Order, Rank

READERS = 8
VERIFIED_BYTES = 64


@dataclass(frozen=True)
class Workload:
    title: str
    files: int
    samples_per_file: int
    sample_bytes: int
    batch: int
    step_seconds: float
    required_percent: int
    batches_ahead: int


@dataclass
class Tally:
    """Steps and seconds count from the arrival of the first batch, the others from the start."""

    steps: int
    seconds: float
    read_bytes: int
    cpu_seconds: float


@contextmanager
def opener(location: str) -> Iterator[Callable[[str], BinaryIO]]:
    """Opens keys below a directory, or below the URL of a bucket with one GET each."""
    if not location.startswith("http://"):
        yield lambda key: FileIO(f"{location}/{key}")
        return
    url = urlsplit(location)
    with closing(HTTPConnection(url.netloc)) as connection:

        def get(key: str) -> BinaryIO:
            connection.request("GET", f"{url.path}/{key}")
            return connection.getresponse()

        yield get


class Loader:
    """Reads each file once, and stays a limited number of batches ahead of the steps."""

    def __init__(
        self, workload: Workload, bucket: Bucket, location: str, keys: Iterator[str]
    ) -> None:
        self._workload, self._bucket, self._location = workload, bucket, location
        self._keys, self._drawing = keys, Lock()
        self._room = Semaphore(workload.batches_ahead * workload.batch)
        # One entry for each sample, or the failure of a reader.
        self._ready: SimpleQueue[Exception | None] = SimpleQueue()
        self._stopped = Event()

    def read(self) -> int:
        """Runs one reader. Returns the number of bytes that it has read."""
        total = 0
        try:
            for size in self._samples():
                total += size
                self._room.acquire()
                if self._stopped.is_set():
                    break
                self._ready.put(None)
        except Exception as error:
            self._ready.put(error)
            raise
        return total

    def take_batch(self) -> None:
        for _ in range(self._workload.batch):
            if error := self._ready.get():
                raise error
        self._room.release(self._workload.batch)

    def stop(self) -> None:
        self._stopped.set()
        self._room.release(READERS)

    def _next_key(self) -> str | None:
        with self._drawing:
            return next(self._keys, None)

    def _samples(self) -> Iterator[int]:
        sample = memoryview(bytearray(self._workload.sample_bytes))
        with opener(self._location) as open_key:
            while key := self._next_key():
                seed = self._bucket.seed(key)
                with open_key(key) as file:
                    for offset in range(0, self._bucket.size, len(sample)):
                        is_whole = file.readinto(sample) == len(sample)
                        if not (is_whole and is_content(sample[:VERIFIED_BYTES], seed, offset)):
                            raise RuntimeError(f"wrong bytes in {key} at offset {offset}")
                        yield len(sample)


def train(
    workload: Workload, bucket: Bucket, order: Order, limit: float, location: str, rank: Rank
) -> Tally:
    """Runs one epoch, or its first `limit` seconds."""
    files = len(rank.paths) // rank.ranks
    batches = files * (bucket.size // workload.sample_bytes) // workload.batch
    keys = (rank.paths[index].removeprefix(f"{location}/") for index in order(rank))
    loader, cpu = Loader(workload, bucket, location, keys), time.process_time()
    with ThreadPoolExecutor(READERS) as pool:
        readers = [pool.submit(loader.read) for _ in range(READERS)]
        try:
            loader.take_batch()
            start, steps, seconds = time.perf_counter(), 0, 0.0
            while steps < batches - 1 and seconds < limit:
                time.sleep(workload.step_seconds)
                loader.take_batch()
                steps, seconds = steps + 1, time.perf_counter() - start
        finally:
            loader.stop()
    return Tally(steps, seconds, sum(one.result() for one in readers), time.process_time() - cpu)
