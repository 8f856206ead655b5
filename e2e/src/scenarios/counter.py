"""A counter in a SQLite database with a rollback journal: counter.py ROLE DATABASE NAME."""

import random
import signal
import sqlite3
import sys
import time
from contextlib import closing

BUSY_TIMEOUT_SECONDS = 60


def report(line: str) -> None:
    """Uses one write, so that a kill leaves no partial line."""
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def connect(path: str) -> sqlite3.Connection:
    return sqlite3.connect(path, timeout=BUSY_TIMEOUT_SECONDS, isolation_level=None)


def add_one(db: sqlite3.Connection, name: str) -> int:
    """Changes pages of two tables, so that a torn transaction shows."""
    db.execute("create table if not exists counter as select 0 as value")
    db.execute("create table if not exists history (value integer unique, name, padding)")
    value: int = db.execute("select value from counter").fetchone()[0] + 1
    db.execute("update counter set value = ?", (value,))
    db.execute("insert into history values (?, ?, randomblob(1000))", (value, name))
    return value


def increment(path: str, name: str) -> None:
    """Keeps its connection, and with it SQLite's page cache, until an error occurs."""
    while True:
        try:
            with closing(connect(path)) as db:
                while True:
                    db.execute("begin immediate")
                    locked = time.monotonic()
                    value = add_one(db, name)
                    report(f"attempted {value}")
                    db.execute("commit")
                    report(f"acknowledged {value}")
                    # SQLite polls for locks, so a writer without pauses would starve the others.
                    time.sleep(random.uniform(0, 2) * min(time.monotonic() - locked, 0.5))
        except sqlite3.OperationalError as error:
            # A damaged database raises another error, which ends the program.
            report(f"failed {error.sqlite_errorname}: {error}")
            time.sleep(0.2)


def stall(path: str, name: str) -> None:
    """Spills uncommitted pages into the database file, and waits to be killed."""
    with closing(connect(path)) as db:
        db.execute("pragma cache_size = 1")
        db.execute("begin immediate")
        add_one(db, name)
        db.execute("update history set name = ?", (name,))
        db.execute("insert into history values (null, ?, randomblob(200000))", (name,))
        report("stalled")
        signal.pause()


def check(path: str) -> None:
    with closing(connect(path)) as db:
        db.execute("begin")
        for (result,) in db.execute("pragma integrity_check"):
            report(f"integrity {result}")
        for (value,) in db.execute("select value from counter"):
            report(f"counter {value}")
        for value, name in db.execute("select value, name from history order by value"):
            report(f"row {value} {name}")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["increment", path, name]:
            increment(path, name)
        case ["stall", path, name]:
            stall(path, name)
        case ["check", path, _]:
            check(path)
        case _:
            sys.exit(__doc__)
