"""Checkpoints of a sampler that is read ahead, for loaders such as `StatefulDataLoader`.

Its current state is too far ahead, and a copy for each item would be slow. So a checkpoint has its
state after the first item of the epoch, and the number of items to skip from there.
"""

import copy
from collections.abc import Iterator, Mapping
from typing import Any


class Position:
    """Where a sampler or its iterator would be if it were not read ahead."""

    def __init__(self, source: Any) -> None:
        self._source = source
        self.clear()

    def clear(self) -> None:
        """Uses the source's current state, which is right between epochs."""
        self._saved: Any = None
        self._is_loaded = False
        self.skip = 0

    def save(self) -> None:
        self.clear()
        self._saved = copy.deepcopy(self._source.state_dict())

    def take_skip(self) -> int:
        """Returns how many items the epoch that starts now must skip."""
        skip = self.skip if self._is_loaded else 0
        self.clear()
        return skip

    def state_dict(self) -> dict[str, Any]:
        state = self._source.state_dict() if self._saved is None else self._saved
        return {"state": state, "skip": self.skip}

    def load_state_dict(self, state_dict: Mapping[str, Any]) -> None:
        self._source.load_state_dict(copy.deepcopy(state_dict["state"]))
        self._saved = state_dict["state"]
        self._is_loaded = True
        self.skip = state_dict["skip"]


def position_of(source: object) -> Position | None:
    """Returns `None` if the source has no state."""
    is_stateful = hasattr(source, "state_dict") and hasattr(source, "load_state_dict")
    return Position(source) if is_stateful else None


class StatefulIterator[T](Iterator[T]):
    def __init__(self, items: Iterator[T], position: Position) -> None:
        self._items = items
        self.state_dict = position.state_dict
        self.load_state_dict = position.load_state_dict

    def __next__(self) -> T:
        return next(self._items)
