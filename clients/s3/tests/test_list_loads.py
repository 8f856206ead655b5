"""`forebay fs load --files-from` takes the lists of `python -m forebay.tables`."""

import json
import os
from pathlib import Path

import daemons
import pyarrow as pa
import pytest
from formats import rows
from lists import listed
from test_lists import ODD_VALUES, Delta, Iceberg
from warehouse import Warehouse


def files_that(warehouse: Warehouse, root: Path, are: str) -> set[str]:
    """Returns the URIs of the table's data files that a worker reports as `cached` or `pinned`."""
    found = set()
    for file in root.glob("t/**/*.parquet"):
        output = warehouse.bed.forebay("fs", "location", file, "--json")
        for replica in map(json.loads, output.splitlines()):
            is_cached = replica["cached_bytes"] == replica["size"]
            if is_cached and (are == "cached" or replica["pinned"]):
                found.add(warehouse.direct.url(str(file.relative_to(root))))
    return found


@pytest.mark.parametrize("is_relative", [False, True])
@pytest.mark.parametrize("table_format", [Delta, Iceberg])
def test_only_the_listed_files_are_loaded(
    warehouse: Warehouse, tmp_path: Path, table_format: type, is_relative: bool
) -> None:
    table = table_format(warehouse.direct, tmp_path)
    table.write(pa.table({"id": [0], "day": ["replaced"]}))
    table.write(pa.table({"id": range(len(ODD_VALUES)), "day": ODD_VALUES}), "overwrite")
    root = Path(warehouse.mount("write=through").root)
    command = warehouse.bed, *table.arguments, "--where", "id > 0"
    wanted = set(listed(*command))
    assert len(wanted) == len(ODD_VALUES) - 1
    relative = ["--relative-to", warehouse.direct.url("t")] * is_relative
    listed(*command, *relative, "--output", root / "list.txt")

    output = warehouse.bed.forebay("fs", "load", root / "t", "--files-from", root / "list.txt")
    assert f"{len(wanted)} fetched, 0 already cached, 0 failed" in output
    assert files_that(warehouse, root, "cached") == wanted


@pytest.mark.parametrize("way", ["mount", "bucket"])
def test_the_pins_follow_the_table(warehouse: Warehouse, tmp_path: Path, way: str) -> None:
    """With `bucket`, the list is replaced behind a read-only mount, as in examples/recent-days."""
    bed = warehouse.bed
    table = Delta(warehouse.direct, tmp_path)
    table.write(rows([0, 1]))
    root = Path(warehouse.mount(*["write=through"] * (way == "mount")).root)
    target = root / "list.txt" if way == "mount" else warehouse.direct.url("list.txt")

    def write_list() -> set[str]:
        listed(bed, *table.arguments, "--output", target, **warehouse.direct.service.variables)
        return set(warehouse.direct.get("list.txt").decode().splitlines())

    def expect_pinned(files: set[str]) -> None:
        def holds() -> bool:
            assert load.poll() is None, log.read_text()
            return files_that(warehouse, root, "pinned") == files

        daemons.until(holds, f"only {files} are pinned", seconds=150, interval=1)

    first = write_list()
    log = tmp_path / "log"
    command = [os.environ["FOREBAY_BIN"], "fs", "load", root, "--files-from", root / "list.txt"]
    load = daemons.spawn([*command, "--pin", "--follow"], bed.environment, log)
    bed.cleanup.callback(daemons.stop, load)
    expect_pinned(first)

    table.write(rows([2, 3]), "overwrite")
    second = write_list()
    assert len(first) == len(second) == 2 and not first & second
    expect_pinned(second)
