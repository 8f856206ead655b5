"""A new bucket in MinIO, and routes to it: directly, and through Forebay with default options.

`Lake` sets `strict=off`. Here a gateway also serves the bucket under its own name, so that the
absolute paths in a table's metadata are valid on both routes.
"""

import uuid
from dataclasses import dataclass, field

from formats import Route, Table
from lake import client, new_bucket
from testbed import Proxy, Service, Testbed


@dataclass(kw_only=True)
class CountedRoute(Route):
    """A route with a proxy of its own in front of the store."""

    store: Proxy


class Warehouse:
    def __init__(self, bed: Testbed, minio: str, delay_ms: int = 0) -> None:
        self.bed = bed
        self.bucket = new_bucket(client(Service(minio)))
        self.direct = Route(self.bucket, Service(minio))
        self._minio = minio
        self._delay_ms = delay_ms

    def uncached(self) -> CountedRoute:
        store = self._proxy()
        return CountedRoute(self.bucket, store, store=store)

    def gateway(self, *options: str, name: str = "", bed: Testbed | None = None) -> CountedRoute:
        """Starts a cluster with a gateway. Another `bed` can run another program."""
        name = name or self.bucket
        store = self._proxy()
        buckets = {name: f"s3://{self.bucket}"}
        gateway = (bed or self.bed).gateway(buckets, f"endpoint={store.endpoint}", *options)
        return CountedRoute(name, gateway, store=store)

    def mount(self, *options: str, bed: Testbed | None = None) -> CountedRoute:
        """Starts a cluster with a mount."""
        bed = bed or self.bed
        store = self._proxy()
        claim = uuid.uuid4().hex
        bed.local(claim, f"s3://{self.bucket}", f"endpoint={store.endpoint}", *options)
        return CountedRoute(str(bed.claims / claim), store=store)

    def _proxy(self) -> Proxy:
        return self.bed.proxy(self._minio, self._delay_ms)


@dataclass
class Tally:
    """What the queries on one route returned, and the requests that the store got meanwhile."""

    fresh: int = 0
    stale: int = 0
    errors: list[str] = field(default_factory=list)
    requests: list[str] = field(default_factory=list)


def query_during_commits(
    table: Table, writer: Route, readers: dict[str, CountedRoute], queries: int, commit_every: int
) -> dict[str, Tally]:
    """Creates the table, and queries it on each reader. A row is appended after every Nth query.

    Requests between the queries count too, so a cache cannot hide its work there.
    """
    committed = [0]
    table.create(writer, committed)
    tallies = {name: Tally() for name in readers}
    earlier = {name: len(route.store.requests()) for name, route in readers.items()}
    for number in range(queries):
        if number and number % commit_every == 0:
            committed.append(len(committed))
            table.append(writer, committed[-1:])
        for name, route in readers.items():
            try:
                ids = table.query(route)
            except Exception as error:
                tallies[name].errors.append(repr(error))
            else:
                tallies[name].fresh += ids == committed
                tallies[name].stale += ids != committed
    for name, route in readers.items():
        tallies[name].requests = route.store.requests()[earlier[name] :]
    return tallies
