"""Clients that query the tables in turns at a steady pace, and the writer beside them."""

import argparse
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass

import duckdb
from lake import duckdb_on, extension_file
from testbed import Service

from .sources import Traffic, Uncached
from .tables import QUERY, Tables, answer_of

# Each thread of DuckDB waits for one request at a time.
THREADS = 4
WARM_PASSES = 2


@dataclass(frozen=True)
class Query:
    seconds: float
    # No other query had started on this version of the table.
    is_first: bool
    is_wrong: bool = False
    error: str = ""


@dataclass(frozen=True)
class Outcome:
    queries: list[Query]
    traffic: Traffic


def connect(service: Service) -> duckdb.DuckDBPyConnection:
    """Without DuckDB's own cache, like an engine whose workers change."""
    database = duckdb_on(service)
    for extension in "avro", "iceberg":
        database.load_extension(extension_file(extension))
    database.execute(f"SET enable_external_file_cache = false; SET threads = {THREADS}")
    return database


class Workload:
    def __init__(self, tables: Tables, source: Uncached, options: argparse.Namespace) -> None:
        self._tables = tables
        self._source = source
        self._options = options
        self._turns = itertools.cycle(range(options.tenants))
        self._queried: set[str] = set()
        self._lock = threading.Lock()
        self._stopped = threading.Event()

    def run(self) -> Outcome:
        """Measures after a few passes over all tables."""
        clients = self._options.clients
        with ExitStack() as cleanup:
            service = self._source.service
            databases = [cleanup.enter_context(connect(service)) for _ in range(clients)]
            pool = cleanup.enter_context(ThreadPoolExecutor(clients + 1))
            cleanup.callback(self._stopped.set)
            list(pool.map(self._warm, databases))
            before = self._source.traffic()
            start = time.monotonic()
            writer = pool.submit(self._refresh, start)
            readers = [
                pool.submit(self._read, database, start, number / clients)
                for number, database in enumerate(databases)
            ]
            queries = [query for reader in readers for query in reader.result()]
            writer.result()
            return Outcome(queries, self._source.traffic() - before)

    def _wait_until(self, moment: float) -> bool:
        """Returns `False` if the run was interrupted."""
        return not self._stopped.wait(max(moment - time.monotonic(), 0))

    def _warm(self, database: duckdb.DuckDBPyConnection) -> None:
        for _ in range(-(-WARM_PASSES * self._options.tenants // self._options.clients)):
            if not self._stopped.is_set():
                self._query(database)

    def _read(self, database: duckdb.DuckDBPyConnection, start: float, phase: float) -> list[Query]:
        """A client that is late starts its next query at once, and does not make up for others."""
        interval = self._options.clients / self._options.rate
        queries = []
        due = start + phase * interval
        while due < start + self._options.seconds and self._wait_until(due):
            queries.append(self._query(database))
            due = max(due + interval, time.monotonic())
        return queries

    def _query(self, database: duckdb.DuckDBPyConnection) -> Query:
        with self._lock:
            version = self._tables.current[next(self._turns)]
            is_first = version.metadata not in self._queried
            self._queried.add(version.metadata)
        start = time.monotonic()
        try:
            rows = database.execute(QUERY.format(version.metadata)).fetchall()
        except duckdb.Error as error:
            return Query(time.monotonic() - start, is_first, error=str(error))
        return Query(time.monotonic() - start, is_first, answer_of(rows) != version.answer)

    def _refresh(self, start: float) -> None:
        options = self._options
        for number in range(int(options.seconds / options.refresh_seconds)):
            if not self._wait_until(start + number * options.refresh_seconds):
                return
            tenant = number % options.tenants
            version = self._tables.write(tenant)
            self._source.announce(version.keys)
            self._wait_until(time.monotonic() + options.head_start)
            self._tables.publish(tenant, version)
