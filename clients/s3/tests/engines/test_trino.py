"""Trino with its own S3 client, unmodified, on the gateway (`make test-s3 ENGINE=trino`)."""

import os
from pathlib import Path

import statements
from formats import Delta, Parquet
from lake import Lake, duckdb_on, recipes
from testbed import Service
from warehouse import Warehouse

SUMMARY = "count(*), sum(orderkey * linenumber), max(comment)"
CHECKSUM = "checksum(ROW(orderkey, linenumber, extendedprice, shipdate, comment))"
SOURCE = "tpch.tiny.lineitem"


class Trino:
    """One node with the catalogs `hive`, `iceberg` and `delta`. Its metastore is in a bucket."""

    def __init__(self, lake: Lake | Warehouse, service: Service) -> None:
        home, directory = Path(os.environ["TRINO_HOME"]), lake.bed.directory("trino")
        self._address = f"127.0.0.1:{lake.bed.reserve_port()}"
        (recipe,) = recipes("properties")
        s3 = dict(line.split("=") for line in recipe.splitlines())
        s3["hive.metastore.catalog.dir"] = "s3://events/warehouse"
        files = {
            "config": {
                # Otherwise queries fail until the node has announced its catalogs to itself.
                "catalog.management": "dynamic",
                "node.environment": "test",
                "node.bind-ip": "127.0.0.1",
                "node.internal-address": "127.0.0.1",
                "http-server.http.port": self._address.partition(":")[2],
                "discovery.uri": f"http://{self._address}",
            },
            "catalog/tpch": {"connector.name": "tpch"},
            "catalog/hive": s3 | {"connector.name": "hive", "hive.metastore": "file"},
            "catalog/iceberg": s3
            | {"connector.name": "iceberg", "iceberg.catalog.type": "TESTING_FILE_METASTORE"},
            "catalog/delta": s3
            | {
                "connector.name": "delta_lake",
                "hive.metastore": "file",
                "delta.register-table-procedure.enabled": "true",
            },
        }
        (directory / "etc/catalog").mkdir(parents=True)
        for name, settings in files.items():
            text = "".join(f"{key}={value}\n" for key, value in settings.items())
            (directory / f"etc/{name}.properties").write_text(text)
        # Loading all plugins would take minutes.
        (directory / "plugin").mkdir()
        for plugin in "delta-lake", "hive", "iceberg", "tpch":
            (directory / "plugin" / plugin).symlink_to(home / "plugin" / plugin)
        java = ["env", f"--chdir={directory}", "java", "-Xmx2g", "-XX:TieredStopAtLevel=1"]
        java += ["-Dconfig=etc/config.properties", f"-Djava.io.tmpdir={directory}"]
        lake.bed.start(
            [*java, "-cp", home / "lib/*", "io.trino.server.TrinoServer"],
            "SERVER STARTED",
            **service.variables,
        )

    def sql(self, query: str) -> list[list[object]]:
        return statements.run(self._address, "Trino", query)


def test_tables_are_written_and_read_only_once(lake: Lake, minio: str) -> None:
    writer = Trino(lake, lake.serve())
    writer.sql("CREATE SCHEMA hive.shop")
    options = "format = 'PARQUET', partitioned_by = ARRAY['returnflag']"
    columns = "orderkey, linenumber, extendedprice, shipdate, comment, returnflag"
    writer.sql(f"CREATE TABLE hive.shop.h WITH ({options}) AS SELECT {columns} FROM {SOURCE}")
    writer.sql(f"CREATE TABLE iceberg.shop.i AS SELECT {columns} FROM {SOURCE}")
    writer.sql("DELETE FROM iceberg.shop.i WHERE linenumber = 2")
    writer.sql(f"INSERT INTO iceberg.shop.i SELECT {columns} FROM {SOURCE} WHERE linenumber = 2")
    expected = writer.sql(f"SELECT {CHECKSUM}, {SUMMARY} FROM {SOURCE}")

    reader = Trino(lake, lake.serve(writable=False))
    for table in "hive.shop.h", "iceberg.shop.i":
        query = f"SELECT {CHECKSUM}, {SUMMARY} FROM {table}"
        assert writer.sql(query) == expected
        assert lake.read_twice(lambda query=query: reader.sql(query)) == [expected] * 2

    with duckdb_on(Service(minio)) as connection:
        files = f"s3://lake/{lake.prefix}/warehouse/shop/h/returnflag=*/[0-9]*"
        stored = connection.sql(f"SELECT {SUMMARY} FROM read_parquet('{files}')").fetchone()
    assert list(stored) == expected[0][1:]


def test_a_query_sees_an_outside_commit(warehouse: Warehouse, tmp_path: Path) -> None:
    """Trino lists the partitions of Hive, and opens the commits of Delta until one is missing."""
    tables = {"hive": Parquet(tmp_path, "tables/hive"), "delta": Delta(tmp_path, "tables/delta")}
    for table in tables.values():
        table.create(warehouse.direct, [0, 1])
    gateway = warehouse.gateway("write=through", name="events")
    trino = Trino(warehouse, gateway.service)
    urls = {catalog: gateway.url(table.key) for catalog, table in tables.items()}
    trino.sql("CREATE SCHEMA hive.shop")
    options = "format = 'PARQUET', partitioned_by = ARRAY['day']"
    options += f", external_location = '{urls['hive']}'"
    trino.sql(f"CREATE TABLE hive.shop.hive (id bigint, day bigint) WITH ({options})")
    trino.sql("CALL hive.system.sync_partition_metadata('shop', 'hive', 'ADD')")
    trino.sql(f"CALL delta.system.register_table('shop', 'delta', '{urls['delta']}')")

    for catalog, table in tables.items():
        query = f"SELECT id FROM {catalog}.shop.{catalog} ORDER BY id"
        assert trino.sql(query) == [[0], [1]]
        table.append(warehouse.direct, [2])
        assert trino.sql(query) == [[0], [1], [2]], catalog
        table.overwrite(warehouse.direct, [4, 5])
        assert trino.sql(query) == [[4], [5]], catalog
