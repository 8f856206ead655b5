"""The order in which an accelerator reads its files. Each function runs in its process."""

import os
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from forebay import PrefetchSampler


@dataclass(frozen=True)
class Rank:
    number: int
    ranks: int
    # Of all files of the dataset, shuffled.
    paths: list[str]
    files_per_batch: int
    # A file in which the ranks meet.
    rendezvous: str


Order = Callable[[Rank], Iterable[int]]


def plain(rank: Rank) -> Iterable[int]:
    return range(rank.number, len(rank.paths), rank.ranks)


def with_hints(rank: Rank) -> Iterable[int]:
    return PrefetchSampler(plain(rank), rank.paths)


def of_pytorch(rank: Rank) -> Iterable[int]:
    from torch.utils.data import DistributedSampler

    return list(DistributedSampler(rank.paths, rank.ranks, rank.number))


def of_forebay(rank: Rank) -> Iterable[int]:
    from forebay.torch import DistributedSampler
    from torch import distributed

    os.environ["GLOO_SOCKET_IFNAME"] = "lo"
    meeting = f"file://{rank.rendezvous}"
    distributed.init_process_group("gloo", meeting, world_size=rank.ranks, rank=rank.number)
    sampler = DistributedSampler(rank.paths, paths=rank.paths, batch_size=rank.files_per_batch)
    distributed.barrier()
    distributed.destroy_process_group()
    return sampler
