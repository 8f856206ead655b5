"""Decides which rank reads which file of a step. Pure, so all ranks reach the same result.

After Yang and Cong, "Accelerating Data Loading in Deep Neural Network Training", 2019.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

# Nodes are numbered from 1. This is the node of a rank without a worker, and a home that is unused.
NO_NODE = 0
MAX_NODES = 65_535


class Table(NamedTuple):
    """Where ranks run and files are cached. All ranks must have the same one."""

    # The node of each rank.
    nodes: NDArray[np.uint16]
    # A row for each file, with its homes in the order of preference.
    homes: NDArray[np.uint16]


class Dealer:
    """Deals out steps in which rank `r` reads `counts[r]` files."""

    def __init__(self, table: Table, counts: Sequence[int]) -> None:
        self._homes = table.homes
        ranks = np.repeat(np.arange(len(counts)), counts)
        nodes = table.nodes[ranks]
        self._places = np.bincount(nodes, minlength=int(table.nodes.max()) + 1)
        # The ranks of a node take turns, so that they share the files that come from elsewhere.
        by_node = np.lexsort((_number_repeats(ranks), nodes))
        self._by_rank = np.argsort(by_node)

    def deal(self, files: NDArray[np.int64]) -> NDArray[np.int64]:
        """Returns the same files: first those of rank 0, then those of rank 1, and so on."""
        assert len(files) == len(self._by_rank), "the ranks have a place for each file"
        nodes = np.empty(len(files), np.uint16)
        free = self._places.copy()
        left = np.arange(len(files))
        for homes in self._homes[files].T:
            wanted = homes[left]
            fits = (wanted != NO_NODE) & (_number_repeats(wanted) < free[wanted])
            nodes[left[fits]] = wanted[fits]
            free -= np.bincount(wanted[fits], minlength=len(free))
            left = left[~fits]
        nodes[left] = np.repeat(np.arange(len(free)), free)
        return files[np.argsort(nodes, kind="stable")[self._by_rank]]


def _number_repeats(values: NDArray[np.integer]) -> NDArray[np.int64]:
    """Returns for each value how many equal ones precede it."""
    order = np.argsort(values, kind="stable")
    counts = np.bincount(values)
    firsts = np.cumsum(counts) - counts
    repeats = np.empty(len(values), np.int64)
    repeats[order] = np.arange(len(values)) - firsts[values[order]]
    return repeats
