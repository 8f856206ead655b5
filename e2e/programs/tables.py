"""Writes a partitioned table with pandas and pyarrow, and a database and a Parquet file with DuckDB."""

import duckdb
import pandas

frame = pandas.DataFrame({"n": range(100_000)})
frame["day"] = frame.n % 7
frame.to_parquet("table", partition_cols=["day"])
with duckdb.connect("analysis.duckdb") as db:
    db.sql("create table t as select * from 'table/*/*.parquet'")
with duckdb.connect("analysis.duckdb") as db:
    db.sql("delete from t where day = 0")
    db.sql("copy t to 'result.parquet'")
assert pandas.read_parquet("result.parquet").n.sum() == frame[frame.day != 0].n.sum()
