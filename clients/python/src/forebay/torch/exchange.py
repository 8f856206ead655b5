"""Builds the table of a job: each process looks up a share of the files, and all exchange them.

Every decision between two collective calls rests on gathered values. If it rested on what one
process has seen, the others would wait for that process forever, or deal differently.
"""

import logging
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from torch import distributed

from .. import homes
from ..claims import StrPath
from .dealer import MAX_NODES, NO_NODE, Table

# The homes that are kept for each file and zone.
MAX_HOMES = 2
# The longest time for which a process looks up its share. Process groups wait ten minutes or more.
LOOKUP_SECONDS = 120.0
# The files that a process asks about to find its own node.
_PROBED_FILES = 16
# The files of one lookup. The time limit is checked between lookups.
_FILES_PER_LOOKUP = 8192

_log = logging.getLogger("forebay")


class _Member(NamedTuple):
    """What a process reports about itself."""

    rank: int
    settings: dict[str, object]
    node: str | None
    # `None` if its mount names no homes.
    zone: str | None


@dataclass
class Exchange:
    """The part of one process. Processes with the same `rank` read the same files."""

    paths: Sequence[StrPath]
    rank: int
    num_replicas: int
    # The arguments that must be equal in all processes.
    settings: dict[str, object]
    group: distributed.ProcessGroup | None
    storage_options: Mapping[str, Any] | None

    def table(self) -> Table | None:
        """A collective call. Returns `None` in all processes if they must keep the plain order."""
        if self.num_replicas == 1 or len(self.paths) == 0:
            return None
        if not (distributed.is_available() and distributed.is_initialized()):
            self._warn("there is no process group (call init_process_group first)")
            return None
        members = self._gather(self._probe())
        _check_settings(members)
        if {member.rank for member in members} != set(range(self.num_replicas)):
            self._warn(f"the process group lacks some of the {self.num_replicas} ranks")
            return None
        node_of_rank = {member.rank: member.node for member in reversed(members)}
        names = sorted({node for node in node_of_rank.values() if node})[:MAX_NODES]
        if not names:
            self._warn(f"no rank has a mount that names the nodes of files such as {self.paths[0]}")
            return None
        numbers = {name: number for number, name in enumerate(names, NO_NODE + 1)}
        nodes = [numbers.get(node or "", NO_NODE) for _, node in sorted(node_of_rank.items())]
        table = Table(np.array(nodes, np.uint16), self._homes(members, numbers))
        self._report(table)
        _give_fixed_homes(table)
        return table

    def _probe(self) -> _Member:
        """Looks up files from all over the dataset, since some may be outside of mounts."""
        settings = {"num_replicas": self.num_replicas, **self.settings}
        step = max(len(self.paths) // _PROBED_FILES, 1)
        located = self._locate(range(0, len(self.paths), step)[:_PROBED_FILES])
        if located and any(located.homes):
            return _Member(self.rank, settings, located.own, located.zone)
        return _Member(self.rank, settings, node=None, zone=None)

    def _homes(self, members: list[_Member], numbers: dict[str, int]) -> NDArray[np.uint16]:
        """Returns the first homes of all zones, and then their second ones."""
        zones: dict[str, list[int]] = {}
        for process, member in enumerate(members):
            if member.zone is not None:
                zones.setdefault(member.zone, []).append(process)
        own = distributed.get_rank(self.group)
        files = range(0)
        if (zone := members[own].zone) is not None:
            files = _share(len(self.paths), zones[zone].index(own), len(zones[zone]))
        shares = self._gather(self._look_up(files, numbers))
        of_zones = [np.concatenate([shares[at] for at in zone]) for zone in zones.values()]
        columns = [rows[:, choice] for choice in range(MAX_HOMES) for rows in of_zones]
        return np.stack([columns[0], *(column for column in columns[1:] if column.any())], axis=1)

    def _look_up(self, files: range, numbers: dict[str, int]) -> NDArray[np.uint16]:
        rows = np.full((len(files), MAX_HOMES), NO_NODE, np.uint16)
        deadline = time.monotonic() + LOOKUP_SECONDS
        for start in range(0, len(files), _FILES_PER_LOOKUP):
            if time.monotonic() > deadline:
                late = "rank %d has looked up only %d of its %d files in %.0f s: reads are slower"
                _log.warning(late, self.rank, start, len(files), LOOKUP_SECONDS)
                break
            located = self._locate(files[start : start + _FILES_PER_LOOKUP])
            if located is None:
                break
            for choice in range(MAX_HOMES):
                rows[start : start + len(located.homes), choice] = [
                    numbers.get(nodes[choice], NO_NODE) if choice < len(nodes) else NO_NODE
                    for nodes in located.homes
                ]
        return rows

    def _locate(self, files: range) -> homes.Located | None:
        try:
            return homes.locate([self.paths[index] for index in files], self.storage_options)
        except Exception as error:  # The other processes are waiting for this one.
            _log.warning("rank %d cannot look up the nodes of its files: %s", self.rank, error)
            return None

    def _gather[T](self, value: T) -> list[T]:
        values = [value] * distributed.get_world_size(self.group)
        distributed.all_gather_object(values, value, self.group)
        return values

    def _report(self, table: Table) -> None:
        if self.rank == 0:
            _log.info(
                "%d of %d ranks have a worker, and their nodes are the homes of %d of %d files",
                np.count_nonzero(table.nodes),
                len(table.nodes),
                np.count_nonzero(table.homes.any(axis=1)),
                len(table.homes),
            )

    def _warn(self, reason: str) -> None:
        if self.rank == 0:
            _log.warning("ranks read their files in the plain order: %s", reason)


def _check_settings(members: list[_Member]) -> None:
    first = members[0]
    for member in members:
        for name, value in member.settings.items():
            if value != first.settings.get(name):
                raise ValueError(
                    f"{name} is {first.settings.get(name)} on rank {first.rank} and {value} on"
                    f" rank {member.rank}: it must be the same on all ranks"
                )


def _share(count: int, number: int, shares: int) -> range:
    return range(count * number // shares, count * (number + 1) // shares)


def _give_fixed_homes(table: Table) -> None:
    """A file without a home in the job goes to the same node each time, which keeps a copy."""
    homeless = np.flatnonzero(~table.homes.any(axis=1))
    nodes = np.sort(table.nodes[table.nodes != NO_NODE])
    table.homes[homeless, 0] = nodes[homeless % len(nodes)]
