"""Measures what close-to-open and locks across nodes cost. Needs root.

Files are created below TMPDIR. docs/reference/benchmark.md describes the method.
"""

import statistics
from collections.abc import Callable, Iterator
from pathlib import Path

from daemons import kill, spawn
from everyday import Store, python, run
from lake import isolate
from results import header, row
from sizes.arguments import Parser
from sizes.pair import Pair
from sizes.scale import Scale
from sizes.table import progress
from testbed import Testbed, testbed

MODES = "through", "back"
ROUNDS = 3
LIMIT_SECONDS = 300

Rows = Iterator[tuple[str, float]]


def mount(bed: Testbed, mode: str) -> tuple[Pair, Path]:
    """Returns a cluster with a new bucket, and the directory of that on the near node."""
    store = Store(bed, LIMIT_SECONDS, keeps_directories=True)
    pair = Pair(bed, writable=True)
    options = f"--option=endpoint={store.proxy.endpoint}", f"--option=write={mode}"
    pair.run("fs", "mount", "/data", "s3://lake", *options).check()
    pair.await_mount("data")
    return pair, pair.host.root / "data"


def rate(bed: Testbed, directory: Path, calls: int, statement: str, start: str = "") -> float:
    """Returns the calls per second, as the median of the rounds that follow one for the caches."""
    program = python(
        "import sqlite3, time",
        start,
        f"for _ in range({ROUNDS + 1}):",
        " begun = time.perf_counter()",
        f" for n in range({calls}): {statement}",
        f" print({calls} / (time.perf_counter() - begun))",
    )
    rates = run(bed, program, directory, LIMIT_SECONDS).split()
    return statistics.median(map(float, rates[1:]))


def reads(bed: Testbed, mode: str, scale: Scale) -> Rows:
    pair, near = mount(bed, mode)
    files = scale.count(200)
    fill = f"for n in range({files}): open(f'samples/{{n}}', 'wb').write(os.urandom(4096))"
    run(bed, f"mkdir samples output && {python(fill)}", near, LIMIT_SECONDS)
    pair.await_uploads()
    read = f"f = os.open(f'samples/{{n % {files}}}', 0); os.read(f, 4096); os.close(f)"

    def read_in(directory: Path) -> float:
        return rate(bed, directory, scale.count(50_000), read)

    yield "warm reads, read-only volume", read_in(pair.add_host().root / "data")
    yield "warm reads, writable volume", read_in(near)
    output = pair.add_host(writable=True, node=1).root / "data" / "output"
    for title, pause in ("10 files/s", 0.1), ("at full speed", 0):
        write = f"open(f'{output}/{pause}-{{n}}', 'wb').write(bytes(4096)); time.sleep({pause})"
        program = python("import itertools, time", f"for n in itertools.count(): {write}")
        log = bed.directory("writer") / "log"
        writer = spawn(["sh", "-c", f"exec {program}"], bed.environment, log)
        try:
            figure = read_in(near)
            if writer.poll() is not None:
                raise RuntimeError(f"the writer has failed: {log.read_text()}")
        finally:
            kill(writer)
        yield f"warm reads beside a writer, {title}", figure


def sqlite(bed: Testbed, mode: str, scale: Scale) -> Rows:
    _, near = mount(bed, mode)
    connect = (
        "db = sqlite3.connect('db', isolation_level=None).execute;"
        " db('create table if not exists t(id integer primary key, body)')"
    )
    commits = scale.count(300 if mode == "back" else 10)
    insert = "db('insert into t(body) values(?)', (n,))"
    yield "SQLite commits", rate(bed, near, commits, insert, connect)
    select = "db('select body from t where id = 1').fetchall()"
    yield "SQLite queries", rate(bed, near, scale.count(5_000), select, connect)


GROUPS: dict[str, Callable[[Testbed, str, Scale], Rows]] = {"reads": reads, "sqlite": sqlite}


def main() -> None:
    arguments = Parser("sharing", __doc__, GROUPS).parse()
    isolate()
    header("Test", "per second")
    for name in arguments.rows:
        for mode in MODES:
            progress(f"{name} with write={mode}")
            with testbed() as bed:
                for title, figure in GROUPS[name](bed, mode, Scale(arguments.scale)):
                    row(f"{title}, {mode}", f"{figure:,.1f}")


if __name__ == "__main__":
    main()
