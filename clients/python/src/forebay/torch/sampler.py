"""PyTorch's `DistributedSampler`, with each step dealt out by where its files are cached."""

import itertools
import operator
from collections.abc import Iterator, Mapping, Sequence, Sized
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from torch import distributed
from torch.utils import data

from ..claims import StrPath
from ..sampler import PrefetchSampler
from .accelerate import caller_shards
from .dealer import Dealer, Table
from .exchange import Exchange


class _Step(NamedTuple):
    # The samples that this rank reads.
    own: list[int]
    # The samples that the sampler yields.
    yielded: list[int]


class DistributedSampler(data.DistributedSampler):  # type: ignore[misc]
    """Has the global batches of PyTorch's sampler, and gives each rank the samples of its node.

    `paths[index]` is the file of a sample, as a local path or a `forebay://` URL, and `batch_size`
    is that of one rank. `ahead` and `storage_options` are those of `forebay.PrefetchSampler`.

    With `shuffle`, creating it is a collective call of `group`, by default of all processes.
    Processes that share a `rank` get the same samples only if they are in the same `group`.
    """

    def __init__(
        self,
        dataset: Sized,
        num_replicas: int | None = None,
        rank: int | None = None,
        shuffle: bool = True,
        seed: int = 0,
        drop_last: bool = False,
        *,
        paths: Sequence[StrPath],
        batch_size: int,
        ahead: int = 256,
        group: distributed.ProcessGroup | None = None,
        storage_options: Mapping[str, Any] | None = None,
    ) -> None:
        if group is not None:
            num_replicas = group.size() if num_replicas is None else num_replicas
            rank = group.rank() if rank is None else rank
        super().__init__(dataset, num_replicas, rank, shuffle, seed, drop_last)
        # Reports a wrong `paths` or `ahead` now instead of in the first epoch.
        PrefetchSampler((), paths, ahead)
        if len(paths) != len(dataset):
            raise ValueError(
                f"there are {len(paths)} paths for {len(dataset)} samples: name the file of each"
            )
        if operator.index(batch_size) < 1:
            raise ValueError(f"batch_size is {batch_size}: use that of the DataLoader, 1 or more")
        self.paths = paths
        self.batch_size = batch_size
        self.ahead = ahead
        self._group = group
        self._storage_options = storage_options
        # The epoch that `resume` has named, and the samples of it that are skipped.
        self._position = 0, 0
        self._table: Table | None = None
        self.refresh()

    def refresh(self) -> None:
        """Looks up the nodes again, for the next iteration. With `shuffle`, a collective call."""
        if not self.shuffle:
            return
        settings: dict[str, object] = {
            "len(dataset)": len(self.paths),
            "seed": self.seed,
            "drop_last": self.drop_last,
            "batch_size": self.batch_size,
        }
        exchange = Exchange(
            self.paths, self.rank, self.num_replicas, settings, self._group, self._storage_options
        )
        self._table = exchange.table()

    def resume(self, epoch: int, samples: int) -> None:
        """Sets the epoch, and skips the samples that all ranks together have trained on in it.

        `samples` is `steps * batch_size * num_replicas` of the job that saved the checkpoint. Other
        epochs stay whole, and so does `len()`.
        """
        if operator.index(samples) < 0:
            raise ValueError(f"samples is {samples}: use the number of finished samples, 0 or more")
        self._position = epoch, samples
        self.set_epoch(epoch)

    def __len__(self) -> int:
        # Ignores `resume`, because trainers and schedules read the length once for all epochs.
        if caller_shards():
            return self._size(len(self.paths), is_padded=False)
        size: int = self.num_samples
        return size

    def __iter__(self) -> Iterator[int]:
        # A caller that shards pads the last step itself.
        for_all_ranks = caller_shards()
        order = self._order(is_padded=not for_all_ranks)
        return self._with_hints(self._steps(order, self._table, for_all_ranks))

    def _skipped(self) -> int:
        epoch, samples = self._position
        return min(samples, len(self.paths)) if epoch == self.epoch else 0

    def _size(self, left: int, is_padded: bool) -> int:
        """Returns how many samples all ranks together yield if the epoch has `left` more."""
        ranks: int = self.num_replicas
        if self.drop_last:
            return left - left % ranks
        return left + -left % ranks if is_padded else left

    def _order(self, is_padded: bool) -> NDArray[np.int64]:
        """Returns the rest of PyTorch's permutation, padded from its start as PyTorch does."""
        whole = data.DistributedSampler(self.paths, 1, 0, self.shuffle, self.seed)
        whole.set_epoch(self.epoch)
        order = np.fromiter(whole, np.int64, len(whole))
        skipped = self._skipped()
        size = self._size(len(order) - skipped, is_padded)
        return np.resize(order, skipped + size)[skipped:]

    def _steps(
        self, order: NDArray[np.int64], table: Table | None, for_all_ranks: bool
    ) -> Iterator[_Step]:
        size = self.batch_size * self.num_replicas
        dealer = Dealer(table, [self.batch_size] * self.num_replicas) if table else None
        block = slice(self.rank * self.batch_size, (self.rank + 1) * self.batch_size)
        stride = slice(self.rank, None, self.num_replicas)
        for start in range(0, len(order), size):
            step = order[start : start + size]
            # Evaluations gather the last step by rank, and cut off the padding at its end.
            if dealer and start + size < len(order):
                step = dealer.deal(step)
                own = step[block].tolist()
            else:
                own = step[block if for_all_ranks else stride].tolist()
            yield _Step(own, step.tolist() if for_all_ranks else own)

    def _with_hints(self, steps: Iterator[_Step]) -> Iterator[int]:
        due, coming = itertools.tee(steps)
        batches = (step.own for step in coming)
        hinted = PrefetchSampler(
            batches, self.paths, self.ahead, storage_options=self._storage_options
        )
        for _, step in zip(hinted, due, strict=True):
            yield from step.yielded
