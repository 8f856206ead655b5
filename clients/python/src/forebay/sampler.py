"""A sampler that has the files of its next indices loaded."""

import itertools
import os
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence, Sized
from contextlib import suppress
from typing import Any, cast

from .claims import StrPath
from .position import Position, StatefulIterator, position_of
from .sender import MAX_AHEAD, Sender
from .skipping import callers, skipping_call

# A file is a shard if two indices at this distance name it. Closer ones are usually variants of one
# sample, such as the captions of an image, and each of them reads the whole file.
_SHARD_DISTANCE = 8


class PrefetchSampler[T]:
    """Yields what `sampler` yields, and has the files loaded `ahead` files before their turn.

    `paths[index]` is the file of an index, as a local path or a `forebay://` URL. A sampler that
    yields lists is a batch sampler. `storage_options` are those of `forebay.ahead`. Shards, which
    hold many consecutive samples, are not loaded, because a hint loads the whole file.

    If `sampler` or its iterator has `state_dict` and `load_state_dict`, so has this sampler or its
    iterator. Their state resumes after the last item that was yielded.
    """

    def __init__(
        self,
        sampler: Iterable[T],
        paths: Sequence[StrPath] | Mapping[Any, StrPath],
        ahead: int = 256,
        *,
        storage_options: Mapping[str, Any] | None = None,
    ) -> None:
        if not 1 <= ahead <= MAX_AHEAD:
            raise ValueError(f"ahead is {ahead}: use 1 to {MAX_AHEAD} files")
        if isinstance(paths, str):
            raise TypeError("paths must have one path for each index, not be one path")
        self.sampler = sampler
        self.paths = paths
        self.ahead = ahead
        self._storage_options = storage_options
        self._position = position_of(sampler)
        # Loaders skip items themselves if a sampler lacks these methods.
        if self._position:
            self.state_dict = self._position.state_dict
            self.load_state_dict = self._position.load_state_dict

    def __len__(self) -> int:
        return len(cast(Sized, self.sampler))

    def set_epoch(self, epoch: int) -> None:
        """Passes the epoch to the sampler, or to the one inside a batch sampler, if it takes it."""
        sampler: Any = self.sampler
        while sampler is not None and not hasattr(sampler, "set_epoch"):
            sampler = getattr(sampler, "sampler", None)
        if sampler is not None:
            sampler.set_epoch(epoch)

    def __iter__(self) -> Iterator[T]:
        source = iter(self.sampler)
        own = position_of(source)
        positions = [position for position in (self._position, own) if position]
        if not positions:
            return self._hinted(_drain(source))
        epoch = self._tracked(_drain(source), positions)
        return StatefulIterator(epoch, own) if own else epoch

    def _tracked(self, items: Iterator[T], positions: list[Position]) -> Iterator[T]:
        rest = itertools.islice(items, max([position.take_skip() for position in positions]), None)
        first = list(itertools.islice(rest, 1))
        # Not earlier, because many samplers reset their state when they yield their first item.
        for position in positions:
            position.save()
        for count, item in enumerate(self._hinted(itertools.chain(first, rest))):
            for position in positions:
                position.skip = count
            yield item
        for position in positions:
            position.clear()

    def _hinted(self, items: Iterator[T]) -> Iterator[T]:
        sender = Sender(self._storage_options)
        # Drawn from the sampler and not yielded yet, each with its number of files.
        window: deque[tuple[T, int]] = deque()
        files = 0
        unsent: list[Any] = []
        skipping = skipping_call()
        try:
            for item in items:
                if skipping and skipping in callers():
                    yield item
                    continue
                skipping = None
                indices = item if isinstance(item, list) else [item]
                window.append((item, len(indices)))
                files += len(indices)
                unsent += indices
                # A request for each file would cost more than the reader gains.
                if 4 * len(unsent) >= self.ahead:
                    sender.send(self._files_to_load(unsent))
                    unsent.clear()
                while window and files - window[0][1] >= self.ahead:
                    due, count = window.popleft()
                    files -= count
                    yield due
            sender.send(self._files_to_load(unsent))
            for due, _ in window:
                yield due
        except BaseException:
            # After a regular end the hints stay: a DataLoader draws indices before it reads them.
            sender.cancel()
            raise

    def _files_to_load(self, indices: list[Any]) -> list[str]:
        files = ((index, os.fspath(self.paths[index])) for index in indices)
        return [path for index, path in files if not self._is_shard(index, path)]

    def _is_shard(self, index: Any, path: str) -> bool:
        """Does not count the indices of each file, because `paths` may be huge and lazy."""
        # The keys of a mapping need not be numbers, or consecutive.
        with suppress(TypeError, KeyError):
            for other in index - _SHARD_DISTANCE, index + _SHARD_DISTANCE:
                if 0 <= other < len(self.paths) and os.fspath(self.paths[other]) == path:
                    return True
        return False


def _drain[T](iterator: Iterator[T]) -> Iterator[T]:
    """The iterator of a sampler need not have `__iter__`."""
    return map(next, itertools.repeat(iterator))
