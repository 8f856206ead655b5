"""`python -m forebay.tables` on Iceberg and Delta tables in MinIO.

Only Spark writes delete files and deletion vectors, so engines/test_spark_lists.py has those.
"""

import datetime
import os
import subprocess
import sys
from pathlib import Path
from subprocess import PIPE

import deltalake
import fsspec
import pyarrow as pa
import pyarrow.parquet as pq
import pyiceberg.table
import pytest
import yaml
from formats import SCHEMA, Route, rows
from lake import client
from lists import PACKAGE, flags, iceberg_properties, listed, refusal, run
from pyiceberg.catalog.sql import SqlCatalog
from testbed import REPOSITORY
from warehouse import Warehouse

ODD_VALUES = ["a b", "a+b", "12:30:00", "50%", "%41", "a/b", "a=b", "a#1", "a?b&c", "ü"]


class Delta:
    def __init__(self, route: Route, directory: Path, key: str = "t") -> None:
        self._route = route
        self._url = route.url(key)
        self.arguments = ["delta", self._url, *flags(route.storage_options())]

    def write(self, content: pa.Table, mode: str = "append") -> None:
        options = {"partition_by": ["day"], "storage_options": self._route.storage_options()}
        deltalake.write_deltalake(self._url, content, mode=mode, **options)


class Iceberg:
    def __init__(self, route: Route, directory: Path, key: str = "t") -> None:
        self._url = route.url(key)
        self.properties = {"uri": f"sqlite:///{directory}/catalog"}
        self.properties |= iceberg_properties(route.service) if route.service else {}
        self._catalog = SqlCatalog("lake", **self.properties)
        self._catalog.create_namespace("shop")
        self.arguments = ["iceberg", "shop.t", "--catalog=lake", *flags(self.properties)]

    def load(self, schema: pa.Schema = SCHEMA) -> pyiceberg.table.Table:
        if not self._catalog.table_exists("shop.t"):
            with self._catalog.create_table("shop.t", schema, self._url).update_spec() as spec:
                spec.add_identity("day")
        return self._catalog.load_table("shop.t")

    def write(self, content: pa.Table, mode: str = "append") -> None:
        getattr(self.load(content.schema), mode)(content)


@pytest.fixture(params=[Delta, Iceberg])
def table(request: pytest.FixtureRequest, warehouse: Warehouse, tmp_path: Path) -> Delta | Iceberg:
    return request.param(warehouse.direct, tmp_path)


@pytest.fixture
def delta(warehouse: Warehouse, tmp_path: Path) -> Delta:
    table = Delta(warehouse.direct, tmp_path)
    table.write(rows([0, 1]))
    return table


def ids_in(route: Route, lines: list[str]) -> list[int]:
    """Takes each line literally, as Forebay does."""
    files = [route.get(line.removeprefix(route.url(""))) for line in lines]
    return sorted(n for file in files for n in pq.read_table(pa.py_buffer(file))["id"].to_pylist())


def test_the_filter_selects_files_of_the_current_snapshot(
    warehouse: Warehouse, table: Delta | Iceberg
) -> None:
    def ids(*more: str) -> list[int]:
        return ids_in(warehouse.direct, listed(warehouse.bed, *table.arguments, *more))

    table.write(rows([0, 1]))
    table.write(rows([2, 3]), "overwrite")
    table.write(rows([10, 11]))
    assert ids() == [2, 3, 10, 11]
    assert ids("--where", "day = 1") == [3, 11]
    assert ids("--where", "day = 0 AND id >= 10") == [10]
    assert ids("--where", "id > 11") == []


def test_lines_are_the_keys_of_the_bucket(warehouse: Warehouse, table: Delta | Iceberg) -> None:
    numbers = list(range(len(ODD_VALUES)))
    table.write(pa.table({"id": numbers, "day": ODD_VALUES}))
    lines = listed(warehouse.bed, *table.arguments)
    assert ids_in(warehouse.direct, lines) == numbers
    root = warehouse.direct.url("t/")
    relative = listed(warehouse.bed, *table.arguments, "--relative-to", root.replace(":", "a:"))
    assert [root + line for line in relative] == lines


@pytest.mark.parametrize("table_format", [Delta, Iceberg])
def test_a_table_in_a_directory(warehouse: Warehouse, tmp_path: Path, table_format: type) -> None:
    table = table_format(Route(str(tmp_path)), tmp_path, "my table")
    table.write(rows([0, 1]))
    files = sorted(tmp_path.rglob("*.parquet"))
    assert len(files) == 2
    assert listed(warehouse.bed, *table.arguments) == [f"file://{file}" for file in files]
    relative = listed(warehouse.bed, *table.arguments, "--relative-to", tmp_path)
    assert [tmp_path / line for line in relative] == files


def test_the_ways_to_name_an_iceberg_table(warehouse: Warehouse, tmp_path: Path) -> None:
    table = Iceberg(warehouse.direct, tmp_path)
    table.load()
    assert listed(warehouse.bed, *table.arguments) == []
    assert "nope" in refusal(warehouse.bed, *table.arguments, "--where", "nope = 1")
    table.write(rows([1]))
    expected = listed(warehouse.bed, *table.arguments)
    assert ids_in(warehouse.direct, expected) == [1]

    metadata = table.load().metadata_location
    warehouse.direct.put("t/metadata/version-hint.text", Path(metadata).name.encode())
    for name in metadata, warehouse.direct.url("t"):
        assert listed(warehouse.bed, "iceberg", name, *flags(table.properties)) == expected
    settings = {"catalog": {"lake": table.properties}}
    (warehouse.bed.work / ".pyiceberg.yaml").write_text(yaml.safe_dump(settings))
    assert listed(warehouse.bed, "iceberg", "shop.t", "--catalog=lake") == expected


def test_a_file_is_replaced_in_one_step_and_only_after_a_change(
    warehouse: Warehouse, delta: Delta, tmp_path: Path
) -> None:
    path = tmp_path / "list"
    command = warehouse.bed, *delta.arguments, "--output", path
    assert listed(*command) == [f"{path}: 2 files, written"]
    path.chmod(0o640)
    before = path.stat()
    assert listed(*command) == [f"{path}: 2 files, unchanged"]
    assert (path.stat().st_ino, path.stat().st_mtime_ns) == (before.st_ino, before.st_mtime_ns)

    with path.open() as reader:
        delta.write(rows([2]))
        assert listed(*command) == [f"{path}: 3 files, written"]
        assert ids_in(warehouse.direct, reader.read().splitlines()) == [0, 1]
    refusal(*command, "--where", "nope = 1")
    assert ids_in(warehouse.direct, path.read_text().splitlines()) == [0, 1, 2]
    assert path.stat().st_mode == before.st_mode
    assert os.listdir(tmp_path) == ["list"]


@pytest.mark.parametrize("way", ["mount", "forebay", "s3"])
def test_a_list_reaches_the_bucket(warehouse: Warehouse, delta: Delta, way: str) -> None:
    serve = {"mount": warehouse.mount, "forebay": warehouse.gateway}
    route = serve[way]("write=through") if way in serve else warehouse.uncached()
    target = route.url("list.txt").replace("s3://", f"{way}://")
    variables = route.service.variables if route.service else {}
    # deltalake prefers AWS_ENDPOINT_URL_S3 to an option, so the table is read on that route, too.
    arguments = ["delta", route.url("t")] if route.service else delta.arguments
    variables |= {"AWS_ALLOW_HTTP": "true"}

    def write() -> str:
        (summary,) = listed(warehouse.bed, *arguments, "--output", target, **variables)
        return summary.removeprefix(target)

    assert write() == ": 2 files, written"
    delta.write(rows([2]))
    assert write() == ": 3 files, written"
    earlier = len(route.store.requests())
    assert write() == ": 3 files, unchanged"
    assert {request.split()[0] for request in route.store.requests()[earlier:]} <= {"GET", "HEAD"}
    lines = warehouse.direct.get("list.txt").decode().splitlines()
    assert ids_in(warehouse.direct, lines) == [0, 1, 2]
    top = client(warehouse.direct.service).list_objects_v2(Bucket=warehouse.bucket, Delimiter="/")
    assert [one["Key"] for one in top["Contents"]] == ["list.txt"]


def test_a_name_with_a_line_break_is_left_out(warehouse: Warehouse, tmp_path: Path) -> None:
    table = Iceberg(Route(str(tmp_path)), tmp_path)
    table.write(rows([0]))
    expected = listed(warehouse.bed, *table.arguments)
    location = tmp_path / "elsewhere"
    with table.load().transaction() as transaction:
        transaction.set_properties({"write.data.path": f"{location}\nnext"})
    table.write(rows([1]))
    done = run(warehouse.bed, *table.arguments)
    assert (done.returncode, done.stdout.splitlines()) == (0, expected)
    assert "warning: left out 1 names with a line break" in done.stderr


def test_mistakes_about_a_table(warehouse: Warehouse, table: Delta | Iceberg) -> None:
    bed = warehouse.bed
    assert refusal(bed, *table.arguments).startswith("cannot open the ")
    table.write(rows([0]))
    for where in "nope = 1", "id >", "id = 'x'":
        assert refusal(bed, *table.arguments, "--where", where).endswith("; correct --where")
    wrong_key = [word.replace(warehouse.direct.service.secret, "x") for word in table.arguments]
    assert refusal(bed, *wrong_key).startswith("cannot open the ")
    message = refusal(bed, *table.arguments, "--relative-to", warehouse.direct.url("t/d"))
    assert message.endswith("/t/d/; correct or remove --relative-to")


def test_mistakes_in_the_command(warehouse: Warehouse, delta: Delta, tmp_path: Path) -> None:
    bed = warehouse.bed
    os.mkfifo(tmp_path / "fifo")
    read_only = warehouse.mount().path("list")
    for target in tmp_path, tmp_path / "fifo", tmp_path / "no/list", read_only, "ftp://a/b":
        message = refusal(bed, *delta.arguments, "--output", target)
        assert message.startswith(f"cannot write {target}")
    with open("/dev/full", "w") as full:
        command = [sys.executable, "-m", "forebay.tables", *delta.arguments]
        done = subprocess.run(command, env=bed.environment | PACKAGE, stdout=full, stderr=PIPE)
    assert (done.returncode, len(done.stderr.splitlines())) == (1, 1), done.stderr
    assert "using --option uri=URI" in refusal(bed, "iceberg", "a.b")
    assert "KEY=VALUE" in refusal(bed, *delta.arguments, "--option=secret", status=2)
    assert "--metastore" in refusal(bed, "hive", "a.b", status=2)
    assert "FORMAT" in refusal(bed, status=2)
    closed = f"thrift://127.0.0.1:{bed.reserve_port()}"
    assert "DATABASE.TABLE" in refusal(bed, "hive", "b", "--metastore", closed)
    assert "metastore runs there" in refusal(bed, "hive", "a.b", "--metastore", closed)
    assert "thrift://HOST:PORT" in refusal(bed, "hive", "a.b", "--metastore", "127.0.0.1:1")


@pytest.mark.parametrize("extra", ["delta", "iceberg", "hive"])
def test_a_missing_library_is_named(tmp_path: Path, extra: str) -> None:
    (tmp_path / "fsspec").symlink_to(Path(fsspec.__file__).parent)
    command = [sys.executable, "-S", "-m", "forebay.tables", extra, "a.b"]
    command += ["--metastore=thrift://127.0.0.1:1"] * (extra == "hive")
    done = subprocess.run(command, env=PACKAGE, cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 1
    assert done.stderr.endswith(f"run pip install './clients/python[{extra}]'\n")


def test_the_job_of_the_example_lists_14_days(warehouse: Warehouse, tmp_path: Path) -> None:
    def load(name: str) -> dict:
        text = (REPOSITORY / "examples/recent-days" / name).read_text()
        text = text.replace("http://minio.default:9000", warehouse.direct.service.endpoint)
        return yaml.safe_load(text.replace("s3://bucket", f"s3://{warehouse.bucket}"))["spec"]

    def today() -> datetime.date:
        return datetime.datetime.now(datetime.UTC).date()

    start = today()
    days = [start - datetime.timedelta(age) for age in range(20)]
    table = Delta(warehouse.direct, tmp_path, "warehouse/clicks")
    table.write(pa.table({"id": range(len(days)), "day": days}))
    (container,) = load("lister.yaml")["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    variables = {variable["name"]: variable["value"] for variable in container["env"]}
    variables["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = warehouse.bed.environment | PACKAGE | variables
    subprocess.run(container["command"], env=environment, check=True)

    (mount,) = load("dataset.yaml")["mounts"]
    key = f"{mount['uri']}/{load('warmup.yaml')['fileList']}".removeprefix(warehouse.direct.url(""))
    ages = ids_in(warehouse.direct, warehouse.direct.get(key).decode().splitlines())
    assert ages == list(range(14)) or (today() > start and ages == list(range(13)))
