"""Deals out the shards of a dataset, such as archives or Parquet files, for a whole epoch."""

import os
import zlib
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from torch import distributed
from torch.utils import data

from ..claims import StrPath
from .dealer import Dealer
from .exchange import Exchange


def deal_shards[P: StrPath](
    paths: Sequence[P],
    *,
    epoch: int = 0,
    seed: int = 0,
    drop_last: bool = False,
    group: distributed.ProcessGroup | None = None,
    storage_options: Mapping[str, Any] | None = None,
) -> list[P]:
    """Returns the shards of this rank in a shuffled order, preferring those that its node caches.

    Each shard goes to one rank. If the ranks do not divide the shards, the first ranks get one
    more, unless `drop_last` leaves out the remainder, which is another one in each epoch.

    A collective call of `group`, by default of all processes, which must list the shards in the
    same order. Without a process group, it returns all shards.
    """
    if isinstance(paths, str):
        raise TypeError("paths must be a list of shards, not one path")
    is_distributed = distributed.is_available() and distributed.is_initialized()
    ranks = distributed.get_world_size(group) if is_distributed else 1
    rank = distributed.get_rank(group) if is_distributed else 0
    settings: dict[str, object] = {
        "len(paths)": len(paths),
        "the checksum of the shard names": _checksum(paths),
        "epoch": epoch,
        "seed": seed,
        "drop_last": drop_last,
    }
    table = Exchange(paths, rank, ranks, settings, group, storage_options).table()
    if len(paths) < ranks:
        raise ValueError(f"there are {len(paths)} shards for {ranks} ranks: each needs one")

    shuffled = data.DistributedSampler(paths, 1, 0, seed=seed)
    shuffled.set_epoch(epoch)
    each, remainder = divmod(len(paths), ranks)
    counts = [each + (other < remainder and not drop_last) for other in range(ranks)]
    order = np.fromiter(shuffled, np.int64, sum(counts))
    if table:
        order = Dealer(table, counts).deal(order)
    start = sum(counts[:rank])
    return [paths[index] for index in order[start : start + counts[rank]].tolist()]


def _checksum(paths: Sequence[StrPath]) -> int:
    """Leaves out the directories, because ranks may have different mount points."""
    return zlib.crc32(b"/".join(os.fsencode(os.path.basename(path)) for path in paths))
