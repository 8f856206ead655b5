"""Runs functions on the ranks of a real process group, which talk over gloo on loopback."""

import logging
import multiprocessing
import os
import tempfile
import threading
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import timedelta
from multiprocessing.connection import Connection, wait
from typing import Any

import torch
from torch import distributed
from torch.utils import data

from forebay import hints, homes

# Importing PyTorch takes seconds, so all ranks are forked from one process that has done it.
_CONTEXT = multiprocessing.get_context("forkserver")
_CONTEXT.set_forkserver_preload(["forebay.torch", "pytest", "torch._dynamo"])


class Rank(logging.Handler):
    """The first argument of a job's functions. Its attributes stay from one call to the next."""

    def __init__(self, number: int) -> None:
        super().__init__(logging.WARNING)
        self.number = number
        self.warnings: list[str] = []
        self.hinted: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.warnings.append(record.getMessage())


class Job:
    def __init__(self, pipes: list[Connection]) -> None:
        self._pipes = pipes

    def call(self, function: Callable[..., Any], *arguments: Any) -> list[Any]:
        """Calls `function(rank, *arguments)` on all ranks at once, and returns their results."""
        for pipe in self._pipes:
            pipe.send((function, arguments))
        results = {}
        while waiting := [pipe for pipe in self._pipes if pipe not in results]:
            for pipe in wait(waiting):
                failure, results[pipe] = pipe.recv()
                assert not failure, f"rank {self._pipes.index(pipe)} failed:\n{failure}"
        return [results[pipe] for pipe in self._pipes]


@contextmanager
def start(ranks: int) -> Iterator[Job]:
    processes, pipes = [], []
    with tempfile.TemporaryDirectory(prefix="forebay-job.") as directory:
        try:
            for number in range(ranks):
                ours, theirs = _CONTEXT.Pipe()
                process = _CONTEXT.Process(target=_serve, args=(number, ranks, directory, theirs))
                process.start()
                theirs.close()
                processes.append(process)
                pipes.append(ours)
            yield Job(pipes)
        finally:
            # After a failure, some ranks wait for the others in a collective call.
            for process in processes:
                process.kill()
                process.join()


def _serve(number: int, ranks: int, directory: str, pipe: Connection) -> None:
    os.chdir(directory)
    # As torchrun sets them. Nothing listens on the port, because the group meets in a file.
    os.environ.update(
        RANK=str(number),
        LOCAL_RANK=str(number),
        WORLD_SIZE=str(ranks),
        LOCAL_WORLD_SIZE=str(ranks),
        MASTER_ADDR="127.0.0.1",
        MASTER_PORT="0",
        OMP_NUM_THREADS="1",
        GLOO_SOCKET_IFNAME="lo",
        HF_HUB_OFFLINE="1",
        AWS_EC2_METADATA_DISABLED="true",
    )
    torch.set_num_threads(1)
    distributed.init_process_group(
        "gloo", f"file://{directory}/group", timedelta(minutes=2), world_size=ranks, rank=number
    )
    rank = Rank(number)
    logging.getLogger("forebay").addHandler(rank)
    while True:
        function, arguments = pipe.recv()
        try:
            pipe.send((None, function(rank, *arguments)))
        except Exception:
            pipe.send((traceback.format_exc(), None))


def names(count: int) -> list[str]:
    """Returns the paths of files that only `simulate_mount` knows."""
    return [f"/data/{index}" for index in range(count)]


def simulate_mount(
    rank: Rank, node: str | None, homes_of: Sequence[tuple[str, ...]], zone: str = ""
) -> None:
    """Makes this rank see the file with the name N at `homes_of[N]`, and records its hints."""

    def locate(paths: Sequence[str], storage_options: object = None) -> homes.Located:
        return homes.Located([homes_of[int(os.path.basename(path))] for path in paths], node, zone)

    def ahead(paths: list[str], *, storage_options: object = None) -> int:
        rank.hinted += paths
        return len(paths)

    homes.locate = locate
    hints.ahead = ahead


def await_hints() -> None:
    """Returns when the samplers of this process have sent their hints."""
    for thread in threading.enumerate():
        if thread.name == "forebay-ahead":
            thread.join()


def steps_of(batches: Iterable[list[list[int]]]) -> list[list[int]]:
    """Returns the sorted samples of each step, given the batches of each rank."""
    steps = zip(*batches, strict=True)
    return [sorted(index for batch in step for index in batch) for step in steps]


def pytorch_batches(
    size: int, ranks: int, batch_size: int, epoch: int = 0, **options: Any
) -> list[list[list[int]]]:
    """Returns the batches of each rank with PyTorch's sampler."""
    batches = []
    for rank in range(ranks):
        sampler = data.DistributedSampler(range(size), ranks, rank, **options)
        sampler.set_epoch(epoch)
        batches.append(batches_of(sampler, batch_size))
    return batches


def batches_of(sampler: data.Sampler, batch_size: int) -> list[list[int]]:
    return list(data.BatchSampler(sampler, batch_size, drop_last=False))
