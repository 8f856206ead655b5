"""Shrinks the benchmark. Memory budgets and limits stay the same."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Scale:
    factor: float

    def count(self, full: int) -> int:
        return max(round(full * self.factor), 1)

    def seconds(self, full: float) -> float:
        """Forebay's intervals do not shrink, so only a trial run below a tenth waits less."""
        return full if self.factor >= 0.1 else full / 60
