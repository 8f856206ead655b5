"""Two processes write to one database and are killed; every acknowledged row must be there."""

import sqlite3
import subprocess
import sys
from contextlib import closing

WRITER = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=60)
for _ in sys.stdin:
    with db:
        row = db.execute("insert into t values (randomblob(2000))").lastrowid
    print(row, flush=True)
"""

for journal in ("delete", "wal"):
    path = f"{journal}.db"
    with closing(sqlite3.connect(path)) as db:
        db.executescript(f"pragma journal_mode={journal}; create table t (payload)")
    acknowledged = []
    for _ in range(3):
        command = [sys.executable, "-c", WRITER, path]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        writers = [subprocess.Popen(command, **pipes) for _ in range(2)]
        for writer in writers:
            writer.stdin.write(b"\n" * 20)
        for writer in writers:
            acknowledged += [int(writer.stdout.readline()) for _ in range(10)]
            writer.kill()
            writer.wait()
        with closing(sqlite3.connect(path)) as db:
            assert db.execute("pragma integrity_check").fetchall() == [("ok",)]
            rows = {row for (row,) in db.execute("select rowid from t")}
        assert len(set(acknowledged)) == len(acknowledged) and rows >= set(acknowledged), journal
