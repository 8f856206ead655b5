"""Tables of each format, which real libraries write and read in a bucket or in a mount of it.

A row has an `id`, and its partition `day` is `id % 2`. Each query opens the table again, so
no answer comes from a cache of the library.
"""

import functools
import json
import sqlite3
import uuid
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import deltalake
import duckdb
import hudi
import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.fs
import pyarrow.parquet as pq
import pyiceberg.table
from lake import duckdb_with, extension_file, set_secret
from pyiceberg.catalog.sql import SqlCatalog
from testbed import Service

SCHEMA = pa.schema({"id": pa.int64(), "day": pa.int64()})


def rows(ids: Sequence[int]) -> pa.Table:
    return pa.table([ids, [n % 2 for n in ids]], schema=SCHEMA)


def ids_in(table: pa.Table) -> list[int]:
    return sorted(table["id"].to_pylist())


@functools.cache
def shared_duckdb() -> duckdb.DuckDBPyConnection:
    """One database for the process, because loading its extensions takes longer than a test."""
    database = duckdb_with("httpfs")
    for extension in "avro", "iceberg", "ducklake":
        database.load_extension(extension_file(extension))
    database.execute("SET GLOBAL enable_external_file_cache = false")
    return database


@dataclass
class Route:
    """A way to a bucket: its name at an S3 service, or the directory at which it is mounted."""

    root: str
    service: Service | None = None

    def path(self, key: str) -> str:
        return f"{self.root}/{key}"

    def url(self, key: str) -> str:
        return f"s3://{self.path(key)}" if self.service else self.path(key)

    def files(self) -> pyarrow.fs.FileSystem:
        if not self.service:
            return pyarrow.fs.LocalFileSystem()
        return pyarrow.fs.S3FileSystem(
            endpoint_override=self.service.endpoint,
            access_key=self.service.key,
            secret_key=self.service.secret,
            region="us-east-1",
        )

    def storage_options(self) -> dict[str, str]:
        """Returns the settings of libraries that are built on the crate `object_store`."""
        if not self.service:
            return {}
        return {
            "aws_endpoint_url": self.service.endpoint,
            "aws_access_key_id": self.service.key,
            "aws_secret_access_key": self.service.secret,
            "aws_region": "us-east-1",
            "aws_allow_http": "true",
        }

    def duckdb(self) -> duckdb.DuckDBPyConnection:
        """Returns a connection, which is valid until the next call on any route."""
        connection = shared_duckdb().cursor()
        if self.service:
            set_secret(connection, self.service)
        return connection

    def get(self, key: str) -> bytes:
        with self.files().open_input_stream(self.path(key)) as file:
            return file.read()

    def put(self, key: str, content: bytes) -> None:
        with self.files().open_output_stream(self.path(key)) as file:
            file.write(content)


class Table(ABC):
    """A table in the directory `key` of a bucket. Its catalog, if any, is a file in `catalogs`."""

    def __init__(self, catalogs: Path, key: str = "warehouse/orders") -> None:
        self.key = key
        self._catalog_file = catalogs / uuid.uuid4().hex

    def create(self, route: Route, ids: Sequence[int]) -> None:
        self.append(route, ids)

    @abstractmethod
    def append(self, route: Route, ids: Sequence[int]) -> None: ...

    @abstractmethod
    def overwrite(self, route: Route, ids: Sequence[int]) -> None:
        """Replaces all rows."""

    @abstractmethod
    def query(self, route: Route) -> list[int]:
        """Returns all ids, in order."""


class Delta(Table):
    """A reader lists the log to find the newest commit."""

    def append(self, route: Route, ids: Sequence[int]) -> None:
        self._write(route, ids, "append")

    def overwrite(self, route: Route, ids: Sequence[int]) -> None:
        self._write(route, ids, "overwrite")

    def query(self, route: Route) -> list[int]:
        table = deltalake.DeltaTable(route.url(self.key), storage_options=route.storage_options())
        result = deltalake.QueryBuilder().register("t", table).execute("SELECT id FROM t")
        return ids_in(pa.table(result.read_all()))

    def _write(self, route: Route, ids: Sequence[int], mode: str) -> None:
        deltalake.write_deltalake(
            route.url(self.key),
            rows(ids),
            mode=mode,
            partition_by=["day"],
            storage_options=route.storage_options(),
        )


class Iceberg(Table):
    """A reader opens the metadata file that the catalog names, and lists nothing.

    The metadata has absolute `s3://` paths. PyIceberg cannot find these in a mount, so DuckDB
    reads there.
    """

    def create(self, route: Route, ids: Sequence[int]) -> None:
        catalog = self._catalog(route)
        catalog.create_namespace("shop")
        catalog.create_table("shop.orders", SCHEMA, location=route.url(self.key))
        self.append(route, ids)

    def append(self, route: Route, ids: Sequence[int]) -> None:
        self._load(route).append(rows(ids))

    def overwrite(self, route: Route, ids: Sequence[int]) -> None:
        self._load(route).overwrite(rows(ids))

    def query(self, route: Route) -> list[int]:
        if route.service:
            return ids_in(self._load(route).scan().to_arrow())
        return self._query_with_duckdb(route, self._version())

    def _query_with_duckdb(self, route: Route, version: str) -> list[int]:
        scan = f"'{route.url(self.key)}', version = '{version}', allow_moved_paths = true"
        with route.duckdb() as connection:
            return ids_in(connection.sql(f"FROM iceberg_scan({scan})").to_arrow_table())

    def _version(self) -> str:
        """Returns the name of the current metadata file without its suffix, from the catalog."""
        with closing(sqlite3.connect(self._catalog_file)) as catalog:
            (location,) = catalog.execute("SELECT metadata_location FROM iceberg_tables").fetchone()
        return Path(location).name.removesuffix(".metadata.json")

    def _load(self, route: Route) -> pyiceberg.table.Table:
        return self._catalog(route).load_table("shop.orders")

    def _catalog(self, route: Route) -> SqlCatalog:
        settings = {
            "uri": f"sqlite:///{self._catalog_file}",
            "s3.endpoint": route.service.endpoint,
            "s3.access-key-id": route.service.key,
            "s3.secret-access-key": route.service.secret,
            "s3.region": "us-east-1",
        }
        return SqlCatalog("lake", **settings)


class IcebergWithHint(Iceberg):
    """DuckDB finds the metadata file through `version-hint.text`, which each commit replaces.

    PyIceberg has no Hadoop catalog, so this class writes the hint after PyIceberg's commit.
    """

    HINT = "version-hint.text"

    def append(self, route: Route, ids: Sequence[int]) -> None:
        super().append(route, ids)
        self._write_hint(route)

    def overwrite(self, route: Route, ids: Sequence[int]) -> None:
        super().overwrite(route, ids)
        self._write_hint(route)

    def query(self, route: Route) -> list[int]:
        return self._query_with_duckdb(route, self.HINT)

    def _write_hint(self, route: Route) -> None:
        route.put(f"{self.key}/metadata/{self.HINT}", self._version().encode())


class Hudi(Table):
    """A reader lists the timeline and the partitions.

    The reader is Apache's hudi-rs. Hudi has no writer in Python, so this class stands in for one:
    it writes the files of a copy-on-write table of version 6, without a metadata table.
    """

    PROPERTIES = """\
hoodie.table.name=orders
hoodie.table.type=COPY_ON_WRITE
hoodie.table.version=6
hoodie.timeline.layout.version=1
hoodie.table.recordkey.fields=id
hoodie.table.partition.fields=day
hoodie.datasource.write.hive_style_partitioning=true
hoodie.populate.meta.fields=false
"""

    def create(self, route: Route, ids: Sequence[int]) -> None:
        self._instant = 2025_01_01_00_00_00_000
        self._file_groups: dict[str, list[str]] = {}
        route.put(f"{self.key}/.hoodie/hoodie.properties", self.PROPERTIES.encode())
        self.append(route, ids)

    def append(self, route: Route, ids: Sequence[int]) -> None:
        self._commit(route, ids, "commit", operationType="INSERT")

    def overwrite(self, route: Route, ids: Sequence[int]) -> None:
        replaced, self._file_groups = self._file_groups, {}
        details = {"operationType": "INSERT_OVERWRITE_TABLE", "partitionToReplaceFileIds": replaced}
        self._commit(route, ids, "replacecommit", **details)

    def query(self, route: Route) -> list[int]:
        batches = hudi.HudiTable(route.url(self.key), route.storage_options()).read()
        return ids_in(pa.Table.from_batches(batches))

    def _commit(self, route: Route, ids: Sequence[int], action: str, **details: object) -> None:
        self._instant += 1
        written = {}
        for day in {n % 2 for n in ids}:
            partition = f"day={day}"
            group = f"{uuid.uuid4()}-0"
            path = f"{partition}/{group}_0-1-1_{self._instant}.parquet"
            content = rows([n for n in ids if n % 2 == day])
            pq.write_table(content, route.path(f"{self.key}/{path}"), filesystem=route.files())
            written[partition] = [{"fileId": group, "path": path}]
            self._file_groups.setdefault(partition, []).append(group)
        commit = json.dumps({"partitionToWriteStats": written, **details})
        route.put(f"{self.key}/.hoodie/{self._instant}.{action}", commit.encode())


class DuckLake(Table):
    """A reader opens the data files that the catalog names. The bucket has no metadata."""

    def create(self, route: Route, ids: Sequence[int]) -> None:
        create = "CREATE TABLE orders (id BIGINT, day BIGINT)"
        self._execute(route, f"{create}; ALTER TABLE orders SET PARTITIONED BY (day)")
        self.append(route, ids)

    def append(self, route: Route, ids: Sequence[int]) -> None:
        self._execute(route, self._insert(ids))

    def overwrite(self, route: Route, ids: Sequence[int]) -> None:
        self._execute(route, f"BEGIN; DELETE FROM orders; {self._insert(ids)}; COMMIT")

    def query(self, route: Route) -> list[int]:
        return [n for (n,) in self._execute(route, "SELECT id FROM orders ORDER BY id")]

    def _insert(self, ids: Sequence[int]) -> str:
        return f"INSERT INTO orders SELECT id, id % 2 FROM unnest({list(ids)}) AS new(id)"

    def _execute(self, route: Route, sql: str) -> list[tuple[int, ...]]:
        # By default, so few rows would stay in the catalog.
        options = "DATA_INLINING_ROW_LIMIT 0, OVERRIDE_DATA_PATH true"
        options += f", DATA_PATH '{route.url(self.key)}/'"
        with route.duckdb() as connection:
            connection.execute(f"ATTACH 'ducklake:{self._catalog_file}' AS lake ({options})")
            try:
                return connection.execute(f"USE lake; {sql}").fetchall()
            finally:
                shared_duckdb().execute("DETACH lake")


class Parquet(Table):
    """A reader lists the partitions. No file name is used twice, as with Spark."""

    def append(self, route: Route, ids: Sequence[int]) -> None:
        self._write(route, ids, uuid.uuid4().hex, "overwrite_or_ignore")

    def overwrite(self, route: Route, ids: Sequence[int]) -> None:
        """Replaces the partitions that get rows, so `ids` must have odd and even numbers."""
        self._write(route, ids, uuid.uuid4().hex, "delete_matching")

    def query(self, route: Route) -> list[int]:
        table = ds.dataset(route.path(self.key), filesystem=route.files(), partitioning="hive")
        return ids_in(table.to_table())

    def _write(self, route: Route, ids: Sequence[int], name: str, existing: str) -> None:
        pq.write_to_dataset(
            rows(ids),
            route.path(self.key),
            partition_cols=["day"],
            filesystem=route.files(),
            basename_template=f"{name}-{{i}}.parquet",
            existing_data_behavior=existing,
        )


class ParquetWithFixedNames(Parquet):
    """An overwrite reuses the first file names, as pyarrow does by default. DuckDB reads."""

    def create(self, route: Route, ids: Sequence[int]) -> None:
        self.overwrite(route, ids)

    def overwrite(self, route: Route, ids: Sequence[int]) -> None:
        self._write(route, ids, "part", "delete_matching")

    def query(self, route: Route) -> list[int]:
        with route.duckdb() as connection:
            files = f"{route.url(self.key)}/*/*.parquet"
            return ids_in(connection.sql(f"FROM '{files}'").to_arrow_table())
