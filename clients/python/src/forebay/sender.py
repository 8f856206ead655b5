"""Sends hints in the background, so that a reader never waits for them."""

import logging
import threading
from collections import deque
from collections.abc import Iterable, Mapping
from typing import Any

from . import hints

# A worker queues no more files than this.
MAX_AHEAD = 1024

_log = logging.getLogger("forebay")


class Sender:
    """Has a thread only while hints are waiting, so nobody has to stop it."""

    def __init__(self, storage_options: Mapping[str, Any] | None) -> None:
        self._storage_options = storage_options
        self._lock = threading.Lock()
        # If the mount is slower than the reader, the oldest hints are the ones that come too late.
        self._waiting: deque[str] = deque(maxlen=2 * MAX_AHEAD)
        self._is_running = False
        self._has_warned = False

    def send(self, paths: Iterable[str]) -> None:
        with self._lock:
            self._waiting.extend(paths)
            if self._waiting and not self._is_running:
                # A daemon, so that a mount that hangs does not keep the process from exiting.
                threading.Thread(target=self._run, name="forebay-ahead", daemon=True).start()
                self._is_running = True

    def cancel(self) -> None:
        """Drops the hints that are still waiting."""
        # Without the lock, because the garbage collector may call this on a thread that holds it.
        self._waiting = deque(maxlen=self._waiting.maxlen)

    def _run(self) -> None:
        while paths := self._take():
            try:
                if not hints.ahead(paths, storage_options=self._storage_options):
                    self._warn(f"{paths[0]} is not in a Forebay mount")
            except Exception as error:  # Hints only save time: the reader must go on without them.
                self._warn(str(error))

    def _take(self) -> list[str]:
        with self._lock:
            paths = list(self._waiting)
            self._waiting.clear()
            self._is_running = bool(paths)
            return paths

    def _warn(self, reason: str) -> None:
        if not self._has_warned:
            self._has_warned = True
            _log.warning("cannot load files ahead: %s", reason)
