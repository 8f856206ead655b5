"""Counts what the first reads of real programs cost in a cold mount. Needs root.

docs/reference/benchmark.md describes the method.
"""

import compileall
import importlib.metadata
import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import h5py
import numpy
from benchmarks.tpc_tables import generate
from lake import client, duckdb_with, isolate
from results import header, row
from sizes.arguments import Parser
from sizes.table import progress
from testbed import Service, Testbed, testbed

DELAY_MS = 20
SAMPLE = 32 << 10
PACKAGES = "pandas", "numpy", "python-dateutil"

# Reads the data in a directory.
type Program = Callable[[Path], object]


def imports(bed: Testbed, data: Path) -> Program:
    for package in PACKAGES:
        for file in importlib.metadata.files(package) or []:
            if file.parts[0] != ".." and file.suffix != ".pyc":
                (data / file).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(file.locate(), data / file)
    # Uploads change the times, which would outdate other bytecode.
    unchecked = compileall.py_compile.PycInvalidationMode.UNCHECKED_HASH
    compileall.compile_dir(data, quiet=2, invalidation_mode=unchecked)

    def run(root: Path) -> None:
        command = [sys.executable, "-SB", "-c", "import pandas"]
        subprocess.run(command, env={"PYTHONPATH": str(root)}, check=True)

    return run


def tpch(bed: Testbed, data: Path) -> Program:
    queries = generate(duckdb_with("tpch"), "tpch", 1, data, bed.directory("spill"))

    def run(root: Path) -> None:
        database = duckdb_with("tpch")
        for table in os.listdir(data):
            database.sql(f"CREATE VIEW {table} AS FROM '{root}/{table}/*.parquet'")
        for query in queries:
            database.sql(query).fetchall()

    return run


def wide(bed: Testbed, data: Path) -> Program:
    columns = ", ".join(f"hash(i, {n}) AS c{n}" for n in range(100))
    rows = f"SELECT {columns} FROM range(400000) AS t(i)"
    duckdb_with("tpch").sql(f"COPY ({rows}) TO '{data}/t.parquet' (ROW_GROUP_SIZE 20000)")
    query = "SELECT sum(c7), sum(c31), sum(c32), sum(c60), sum(c88) FROM '{}/t.parquet'"
    return lambda root: duckdb_with("tpch").sql(query.format(root)).fetchall()


def series(bed: Testbed, data: Path) -> Program:
    with h5py.File(data / "grids.h5", "w") as file:
        grids = file.create_dataset("t", (100, 1024, 1024), "f4", chunks=(1, 64, 64))
        for step in range(100):
            grids[step] = numpy.full((1024, 1024), step, "f4")

    def run(root: Path) -> None:
        with h5py.File(root / "grids.h5") as file:
            assert file["t"][:, 500, 500].tolist() == list(range(100))

    return run


def shards(bed: Testbed, data: Path) -> Program:
    chance = random.Random(0)
    for shard in range(4):
        (data / str(shard)).write_bytes(chance.randbytes(1_000 * SAMPLE))

    def run(root: Path) -> None:
        for sample in chance.sample(range(4_000), 4_000):
            with (root / str(sample % 4)).open("rb", buffering=0) as shard:
                os.pread(shard.fileno(), SAMPLE, sample // 4 * SAMPLE)

    return run


PATTERNS = {
    "import": ("import pandas", imports),
    "tpch": ("TPC-H with DuckDB, scale 1", tpch),
    "wide": ("5 of 100 columns with DuckDB", wide),
    "series": ("one point of 100 grids with h5py", series),
    "shards": ("4,000 shuffled samples of four shards", shards),
}


def upload(minio: str, data: Path) -> None:
    store = client(Service(minio), attempts=8)

    def put(path: Path) -> None:
        store.put_object(Bucket="lake", Key=str(path.relative_to(data)), Body=path.read_bytes())

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(put, filter(Path.is_file, data.rglob("*"))))


def seconds(program: Program, root: Path) -> str:
    start = time.monotonic()
    program(root)
    return f"{time.monotonic() - start:.2f}"


def main() -> None:
    parser = Parser("patterns", __doc__, PATTERNS)
    parser.add_argument("--other", help="another program forebay, which reads the same bucket")
    parser.add_argument("--other-name", default="other")
    arguments = parser.parse()
    isolate()
    programs = {"this tree": arguments.binary}
    if arguments.other:
        programs[arguments.other_name] = arguments.other
    header("Program", "Seconds", "Native", "Requests", "of them HEAD", "MiB")
    for name in arguments.rows:
        title, prepare = PATTERNS[name]
        progress(f"creating the data of {name}")
        with testbed() as bed:
            data = bed.directory("data")
            program = prepare(bed, data)
            native = seconds(program, data)
            minio = bed.minio()
            upload(minio, data)
            for version, path in programs.items():
                with testbed(program=path) as machine:
                    store = machine.proxy(minio, DELAY_MS)
                    machine.local("data", "s3://lake", f"endpoint={store.endpoint}", cache="4GiB")
                    start = time.time()
                    cold = seconds(program, machine.claims / "data")
                    methods = [request.split()[0] for request in store.requests(start)]
                    counts = len(methods), methods.count("HEAD"), store.traffic() >> 20
                    row(f"{title}, {version}", cold, native, *(f"{it:,}" for it in counts))


if __name__ == "__main__":
    main()
