"""tpc_tables.py EXTENSION SCALE DIRECTORY SPILL: writes tables, and prints the queries as JSON."""

import json
import sys
from pathlib import Path

import duckdb

FUNCTIONS = {"tpch": "dbgen", "tpcds": "dsdgen"}


def generate(
    database: duckdb.DuckDBPyConnection, extension: str, scale: float, directory: Path, spill: Path
) -> list[str]:
    """Writes a directory of Parquet files for each table. Returns the queries."""
    database.execute(f"SET temp_directory = '{spill}'; SET enable_progress_bar = false")
    database.execute(f"CALL {FUNCTIONS[extension]}(sf = {scale})")
    for (table,) in database.sql("SHOW TABLES").fetchall():
        options = "FORMAT parquet, FILE_SIZE_BYTES '32MB'"
        database.sql(f"COPY {table} TO '{directory}/{table}' ({options})")
    return [row[0] for row in database.sql(f"SELECT query FROM {extension}_queries()").fetchall()]


def main(extension: str, scale: str, directory: str, spill: str) -> None:
    with duckdb.connect(config={"autoinstall_known_extensions": False}) as database:
        print(json.dumps(generate(database, extension, float(scale), Path(directory), Path(spill))))


if __name__ == "__main__":
    main(*sys.argv[1:])
