"""Where the queries read: in the store, or at the gateway of a new cluster."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

import daemons
from testbed import Service, Testbed
from warehouse import Warehouse

STORE_DELAY_MS = 20
LIST = "lists/refreshed.txt"


@dataclass(frozen=True)
class Traffic:
    """Bytes include headers."""

    query_bytes: int
    store_bytes: int
    store_requests: int
    loaded_bytes: int

    def __sub__(self, earlier: "Traffic") -> "Traffic":
        return Traffic(**{name: now - vars(earlier)[name] for name, now in vars(self).items()})


class Uncached:
    def __init__(self, bed: Testbed, warehouse: Warehouse) -> None:
        self._store = bed.proxy(warehouse.direct.service.endpoint, STORE_DELAY_MS)
        self.service: Service = self._store

    def announce(self, keys: Sequence[str]) -> None:
        """The writer calls this with the files of each refresh."""

    def traffic(self) -> Traffic:
        size = self._store.traffic()
        return Traffic(size, size, len(self._store.requests()), 0)


class Cached(Uncached):
    """It has the default options, and serves the bucket under its own name."""

    def __init__(self, bed: Testbed, warehouse: Warehouse, cache: str, claim: str = "") -> None:
        super().__init__(bed, warehouse)
        self._http = f"127.0.0.1:{bed.reserve_port()}"
        buckets = {warehouse.bucket: f"s3://{warehouse.bucket}"}
        endpoint = f"endpoint={self._store.endpoint}"
        self.service = bed.gateway(buckets, endpoint, cache=cache, claim=claim, http=self._http)

    def traffic(self) -> Traffic:
        metrics = daemons.get(self._http, "/metrics")

        def counter(name: str) -> int:
            return int(float(re.search(rf"(?m)^forebay_{name}_bytes_total (\S+)", metrics)[1]))

        store = super().traffic()
        sent = counter("gateway_sent")
        return Traffic(sent, store.store_bytes, store.store_requests, counter("master_load"))


class Following(Cached):
    """`fs load --follow` pins the files of the latest refresh, which the writer lists."""

    def __init__(self, bed: Testbed, warehouse: Warehouse, cache: str, program: str) -> None:
        self._writer = warehouse.direct
        self._writer.put(LIST, b"")
        super().__init__(bed, warehouse, cache, "lake")
        root = bed.claims / "lake" / warehouse.bucket
        command = [program, "fs", "load", root, "--files-from", root / LIST, "--pin", "--follow"]
        self._log = bed.directory("load") / "log"
        self._load = daemons.spawn(command, bed.environment, self._log)
        bed.cleanup.callback(daemons.stop, self._load)

    def announce(self, keys: Sequence[str]) -> None:
        self._writer.put(LIST, "".join(f"{self._writer.url(key)}\n" for key in keys).encode())

    def traffic(self) -> Traffic:
        if self._load.poll() is not None:
            raise SystemExit(f"tenants: `fs load --follow` has ended: {self._log.read_text()}")
        return super().traffic()
