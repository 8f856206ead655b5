"""Presto and a Hive Metastore, unmodified, on the gateway (`make test-s3 ENGINE=presto`)."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest
import statements
from daemons import until
from formats import Parquet
from lake import client, duckdb_on, recipes
from lists import iceberg_options, listed
from metastore import RECIPES, Metastore
from spark import SHORT_JOB
from testbed import Service, Testbed, testbed
from warehouse import Warehouse

SUMMARY = "count(*), sum(orderkey * linenumber), max(comment)"
CHECKSUM = "checksum(ROW(orderkey, linenumber, extendedprice, shipdate, comment))"
SOURCE = "tpch.tiny.lineitem"


class Presto:
    """One node with the catalogs `hive` and `tpch`."""

    def __init__(self, bed: Testbed, service: Service, metastore: str) -> None:
        prefix = Path(os.environ["PRESTO"])
        home = prefix / "opt/presto-server"
        directory = bed.directory("presto")
        port = bed.reserve_port()
        self._address = f"127.0.0.1:{port}"
        (hive,) = recipes("properties", RECIPES)
        for name, value in (service.variables | {"thrift://metastore:9083": metastore}).items():
            hive = hive.replace(name, value)
        config = {
            "node.environment": "test",
            "node.bind-ip": "127.0.0.1",
            "node.internal-address": "127.0.0.1",
            "http-server.http.port": port,
            "discovery-server.enabled": "true",
            "discovery.uri": f"http://{self._address}",
        }
        files = {
            "config": "".join(f"{key}={value}\n" for key, value in config.items()),
            "catalog/tpch": "connector.name=tpch\ntpch.column-naming=SIMPLIFIED\n",
            # By default, no user may drop or rename a table.
            "catalog/hive": hive + "hive.allow-drop-table=true\nhive.allow-rename-table=true\n",
        }
        (directory / "etc/catalog").mkdir(parents=True)
        for name, text in files.items():
            (directory / f"etc/{name}.properties").write_text(text)
        # Loading all plugins would take minutes.
        (directory / "plugin").mkdir()
        for plugin in "hive-hadoop2", "tpch":
            (directory / "plugin" / plugin).symlink_to(home / "plugin" / plugin)
        java = ["env", f"--chdir={directory}", prefix / "bin/java", "-Xmx2g", SHORT_JOB]
        java += ["-XX:+UseG1GC", "-Dconfig=etc/config.properties", f"-Djava.io.tmpdir={directory}"]
        main = "com.facebook.presto.server.PrestoServer"
        bed.start([*java, "-cp", home / "lib/*", main], "SERVER STARTED", **service.variables)
        until(self._has_workers, "Presto has announced its catalogs to itself")

    def _has_workers(self) -> bool:
        try:
            return self.sql("SELECT max(regionkey) FROM tpch.tiny.region") == [[4]]
        except AssertionError as error:
            if "NO_NODES_AVAILABLE" not in str(error) and "SERVER_STARTING_UP" not in str(error):
                raise
            return False

    def sql(self, query: str) -> list[list[object]]:
        return statements.run(self._address, "Presto", query)


class Site(Warehouse):
    """Both servers know only the gateway, which serves the bucket as `events`."""

    def __init__(self, bed: Testbed, minio: str) -> None:
        super().__init__(bed, minio)
        self.route = self.gateway("write=through", name="events")
        self.metastore = Metastore(bed, self.route.service, "s3a://events/warehouse")
        self.sql = Presto(bed, self.route.service, self.metastore.uri).sql
        self.sql("CREATE SCHEMA hive.shop")

    def stored(self, directory: str) -> list[str]:
        """Returns the objects with content that the store has below a directory of the schema."""
        prefix = f"warehouse/shop.db/{directory}/"
        found = client(self.direct.service).list_objects_v2(Bucket=self.bucket, Prefix=prefix)
        return [one["Key"] for one in found.get("Contents", []) if one["Size"]]


@pytest.fixture(scope="module")
def site(minio: str) -> Iterator[Site]:
    with testbed() as bed:
        yield Site(bed, minio)


@pytest.mark.parametrize("file_format", ["parquet", "orc"])
def test_a_table_is_written_and_then_read_from_the_cache(site: Site, file_format: str) -> None:
    table = f"hive.shop.{file_format}"
    options = f"format = '{file_format}', partitioned_by = ARRAY['returnflag']"
    rows = (
        f"SELECT orderkey, linenumber, extendedprice, shipdate, comment, returnflag FROM {SOURCE}"
    )
    site.sql(f"CREATE TABLE {table} WITH ({options}) AS {rows} WHERE linenumber <> 2")
    site.sql(f"INSERT INTO {table} {rows} WHERE linenumber = 2")
    expected = site.sql(f"SELECT {CHECKSUM}, {SUMMARY} FROM {SOURCE}")
    assert site.sql(f"SELECT {CHECKSUM}, {SUMMARY} FROM {table}") == expected

    earlier = len(site.route.store.requests())
    assert site.sql(f"SELECT {CHECKSUM}, {SUMMARY} FROM {table}") == expected
    requests = site.route.store.requests()[earlier:]
    assert [one for one in requests if one.startswith("GET") and "list-type" not in one] == []

    if file_format == "parquet":
        files = [site.direct.url(key) for key in site.stored("parquet") if "/." not in key]
        with duckdb_on(site.direct.service) as connection:
            stored = connection.sql(f"SELECT {SUMMARY} FROM read_parquet({files})").fetchone()
        assert list(stored) == expected[0][1:]


def test_the_metastore_renames_and_deletes_directories(site: Site) -> None:
    rows = "SELECT nationkey, regionkey FROM tpch.tiny.nation"
    site.sql(f"CREATE TABLE hive.shop.draft WITH (partitioned_by = ARRAY['regionkey']) AS {rows}")
    site.sql("DELETE FROM hive.shop.draft WHERE regionkey > 1")
    site.sql("ALTER TABLE hive.shop.draft RENAME TO hive.shop.nations")
    expected = site.sql(f"{rows} WHERE regionkey <= 1 ORDER BY 1")
    assert site.sql("SELECT * FROM hive.shop.nations ORDER BY 1") == expected
    assert site.stored("draft") == []
    partitions = {key.split("/")[3] for key in site.stored("nations") if "/." not in key}
    assert partitions == {"regionkey=0", "regionkey=1"}
    site.sql("DROP TABLE hive.shop.nations")
    assert site.stored("nations") == []


def test_a_query_sees_what_another_program_has_written(site: Site, tmp_path: Path) -> None:
    table = Parquet(tmp_path, "tables/outside")
    table.create(site.direct, [0, 1])
    options = "format = 'PARQUET', partitioned_by = ARRAY['day']"
    options += f", external_location = '{site.route.url(table.key)}'"
    site.sql(f"CREATE TABLE hive.shop.outside (id bigint, day bigint) WITH ({options})")
    site.sql("CALL hive.system.sync_partition_metadata('shop', 'outside', 'ADD')")
    query = "SELECT id FROM hive.shop.outside ORDER BY id"
    assert site.sql(query) == [[0], [1]]
    table.append(site.direct, [2])
    assert site.sql(query) == [[0], [1], [2]]
    table.overwrite(site.direct, [4, 5])
    assert site.sql(query) == [[4], [5]]


def test_a_list_has_the_files_that_a_query_reads(site: Site) -> None:
    rows = "SELECT orderkey, cast(orderdate AS varchar) AS day FROM tpch.tiny.orders"
    rows += " WHERE orderdate >= DATE '1998-07-20'"
    site.sql(f"CREATE TABLE hive.shop.orders WITH (partitioned_by = ARRAY['day']) AS {rows}")
    where = "day > '1998-07-28'"
    read = site.sql(f'SELECT DISTINCT "$path" FROM hive.shop.orders WHERE {where} ORDER BY 1')
    assert len(read) >= 5
    arguments = ["hive", "shop.orders", "--metastore", site.metastore.uri, "--where", where]
    service = site.route.service
    assert listed(site.bed, *arguments, *iceberg_options(service)) == [path for (path,) in read]
