"""Times everyday programs in writable mounts, beside a native directory and rclone. Needs root.

Files are created below TMPDIR. docs/reference/benchmark.md describes the method.
"""

import hashlib
import importlib.metadata
import os
import random
import shlex
import shutil
import signal
import subprocess
import sys
import time
import zipfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path, PurePath

from daemons import until
from lake import client, isolate
from results import header, row
from sizes.arguments import Parser, count
from sizes.pair import Pair
from sizes.scale import Scale
from sizes.table import progress
from testbed import Service, Testbed, testbed

DELAY_MS = 20
# Longer than a file rests before its upload, so that comparisons seldom compete with uploads.
QUIET_SECONDS = 2
# A bucket that differs after so long without a change is wrong.
STALLED_SECONDS = 60
MODES = "back", "through", "scratch"
SYSTEMS = ["rclone", *(f"{place}-{mode}" for place in ("local", "cluster") for mode in MODES)]
FIGURES = "seconds", "until stored", "requests"
RCLONE_FLAGS = "--vfs-cache-mode=full", "--vfs-write-back=1s", "--transfers=32", "--config=", "-v"
# These record inode numbers, or what the file system supports.
VOLATILE = ".git/index", ".git/config"
# Every run of Git makes the same commit, and starts nothing in the background.
GIT = (
    "GIT_AUTHOR_DATE=2020-01-01T00:00Z GIT_COMMITTER_DATE=2020-01-01T00:00Z git -c user.name=a"
    " -c user.email=a@example.com -c gc.auto=0 -c maintenance.auto=false -c pack.threads=1"
)
COMMIT = f"{GIT} init -q && {GIT} add . && {GIT} commit -qm all"
PACKAGES = "pandas", "numpy"
WHEEL = "sample-1-py3-none-any.whl"

# The MD5 of each file by its path. A directory has an empty string.
Tree = dict[str, str]


@dataclass
class Job:
    """Shell commands. Before `command` starts, mount and bucket have what `prepare` has made."""

    title: str
    command: str
    prepare: str = "true"


def python(*lines: str) -> str:
    return shlex.join([sys.executable, "-ISc", "\n".join(["import os", *lines])])


def jobs(scale: Scale) -> dict[str, Job]:
    files, small, calls = scale.count(750), scale.count(1_500), scale.count(100)
    large_mib, log_mib = scale.count(1_024), scale.count(100)

    def repeat(title: str, statement: str, prepare: str = "pass") -> Job:
        loop = f"for n in map(str, range({calls})):"
        return Job(f"{title}, {calls:,} times", python(loop + statement), python(loop + prepare))

    def write(name: str, mib: int) -> str:
        return python(
            "block = open(os.environ['INPUTS'] + '/block', 'rb').read()[8:]",
            f"with open('{name}', 'wb') as file:",
            f" for n in range({mib}): file.write(b'%8d' % n); file.write(block)",
        )

    untar = 'tar xf "$INPUTS/tree.tar"'
    pip = (
        f"{shlex.quote(sys.executable)} -Im pip --isolated --disable-pip-version-check install -q"
        f' --no-index --no-compile --no-cache-dir --prefix=env "$INPUTS/{WHEEL}"'
    )
    rows = large_mib * 256
    connect = "import sqlite3; db = sqlite3.connect('db', isolation_level=None).execute"
    fill = python(
        connect,
        "db('create table t(id integer primary key, body)'); db('begin')",
        f"for n in range({rows}): db('insert into t values(?, ?)', (n, b'%8d' % n * 500))",
        "db('commit')",
    )
    update = f"db('update t set body = ? where id = ?', (b'x' * 4000, n * {rows} // 20))"
    create = "open(n, 'w').write(n)"
    save = "open('new', 'w').write(n); os.replace('new', n)"
    append = "for n in range(150): open('log', 'a').write(f'step {n}\\n')"
    images = f"for n in range({small}): open(str(n), 'w').write('%8d' % n * 2500)"
    return {
        "tar": Job(f"tar x, {files:,} files", untar),
        "mv": Job("mv of that tree", "mv tree moved", untar),
        "rm": Job("rm -r of that tree", "rm -r tree", untar),
        "clone": Job("git clone of that tree", f'{GIT} clone -q "file://$INPUTS/tree"'),
        "commit": Job("git init, add and commit of that tree", f"cd tree && {COMMIT}", untar),
        "pip": Job(f"pip install, {min(scale.factor, 1):.0%} of pandas and NumPy", pip),
        "small": Job(f"{small:,} files of 20 KB in one directory", python(images)),
        "sqlite": Job(
            f"SQLite, 20 commits in {large_mib:,} MiB",
            python(connect, f"for n in range(20): {update}"),
            fill,
        ),
        "append": Job(f"150 appends to {log_mib:,} MiB", python(append), write("log", log_mib)),
        "checkpoint": Job(f"checkpoint of {large_mib:,} MiB", write("model", large_mib)),
        "mkdir": repeat("mkdir", "os.mkdir(n)"),
        "unlink": repeat("unlink", "os.unlink(n)", create),
        "rename": repeat("rename of a file", "os.rename(n, n + '.new')", create),
        "overwrite": repeat("overwrite a file", "open(n, 'w').write('new' + n)", create),
        "save": repeat("save by rename", save),
    }


def make_inputs(inputs: Path, scale: Scale) -> None:
    """Writes a source tree as an archive and as a repository, a wheel, and 1 MiB of noise."""
    chance = random.Random(0)
    (inputs / "block").write_bytes(chance.randbytes(1 << 20))
    directories = [inputs / "tree"]
    for number in range(scale.count(750)):
        if number % 10 == 0:
            directories.append(chance.choice(directories[: number // 40 + 1]) / f"d{number}")
            directories[-1].mkdir(parents=True)
        content = chance.randbytes(int(chance.lognormvariate(7.5, 1.2))).hex()
        (directories[-1] / f"f{number}.txt").write_text(content)
    with testbed() as bed:
        run(bed, f"tar cf tree.tar tree && cd tree && {COMMIT} && {GIT} gc -q", inputs)
    installed = [file for name in PACKAGES for file in importlib.metadata.files(name) or []]
    files = [file for file in installed if file.parts[0] != ".." and file.suffix != ".pyc"]
    files = [file for file in files if not file.parts[0].endswith(".dist-info")]
    with zipfile.ZipFile(inputs / WHEEL, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as wheel:
        for file in files[: scale.count(len(files))]:
            wheel.write(file.locate(), str(file))
        wheel.writestr("sample-1.dist-info/METADATA", "Name: sample\nVersion: 1\n")
        wheel.writestr("sample-1.dist-info/WHEEL", "Wheel-Version: 1.0\n")
        wheel.writestr("sample-1.dist-info/RECORD", "")


def run(bed: Testbed, command: str, directory: Path, limit: int | None = None) -> str:
    """Returns the output. Only the child enters the directory, because a mount may hang."""
    child = subprocess.Popen(
        ["sh", "-c", f'cd "$0" && {command}', directory],
        env=bed.environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    try:
        output, errors = child.communicate(timeout=limit)
    except subprocess.TimeoutExpired:
        raise RuntimeError(f"not done within {limit} s: {command}") from None
    finally:
        if child.returncode is None:
            os.killpg(child.pid, signal.SIGKILL)
    if child.returncode:
        raise RuntimeError(f"status {child.returncode}: {errors.strip()[-300:]}")
    return output


def read_tree(bed: Testbed, directory: Path, limit: int) -> Tree:
    command = r"find . -mindepth 1 -type d -printf '  %p\n' && find . -type f -exec md5sum {} +"
    lines = (line.split("  ./") for line in run(bed, command, directory, limit).splitlines())
    return {path: digest for digest, path in lines}


def differences(found: Tree, expected: Tree, volatile: tuple[str, ...] = ()) -> list[str]:
    """Files that end in one of `volatile` only have to exist."""
    changed = {path for path, _ in found.items() ^ expected.items() if not path.endswith(volatile)}
    return sorted(changed | (found.keys() ^ expected.keys()))


class Store:
    """The bucket of one measurement. Checks bypass the proxy, so they are not counted."""

    def __init__(self, bed: Testbed, limit: int, keeps_directories: bool) -> None:
        minio = bed.minio()
        self.proxy = bed.proxy(minio, DELAY_MS)
        self._limit = limit
        self._keeps_directories = keeps_directories
        self._last_modified = 0.0
        # MinIO prints its address shortly before it serves requests.
        self._s3 = client(Service(minio), attempts=8)
        self._s3.head_bucket(Bucket="lake")

    def last_change(self) -> float:
        """The proxy logs when a request starts, and the time of an object is when it ended."""
        lines = (line.split() for line in self.proxy.log.read_text().splitlines())
        starts = [float(line[0]) for line in lines if line[1] not in ("GET", "HEAD")]
        return max(max(starts, default=0) + DELAY_MS / 1000, self._last_modified)

    def await_tree(self, expected: Tree, volatile: tuple[str, ...] = ()) -> None:
        start = time.time()
        while (now := time.time()) < start + self._limit:
            quiet = now - max(start, self.last_change())
            if quiet >= QUIET_SECONDS:
                # An object may be deleted between the listing and its download.
                with suppress(self._s3.exceptions.NoSuchKey):
                    wrong = differences(self._read(), expected, volatile)
                    wrong = [p for p in wrong if self._keeps_directories or expected.get(p) != ""]
                    if not wrong:
                        return
                    if quiet >= STALLED_SECONDS:
                        raise RuntimeError(f"{len(wrong)} wrong paths in the bucket: {wrong[:3]}")
            time.sleep(1)
        raise RuntimeError(f"the bucket is not complete within {self._limit} s")

    def _read(self) -> Tree:
        pages = self._s3.get_paginator("list_objects_v2").paginate(Bucket="lake")
        objects = {o["Key"]: o["LastModified"] for page in pages for o in page.get("Contents", [])}
        self._last_modified = max((at.timestamp() for at in objects.values()), default=0)
        with ThreadPoolExecutor(4) as pool:
            digests = dict(zip(objects, pool.map(self._digest, objects), strict=True))
        parents = {str(parent): "" for key in objects for parent in PurePath(key).parents[:-1]}
        return parents | {key.removesuffix("/"): digest for key, digest in digests.items()}

    def _digest(self, key: str) -> str:
        if key.endswith("/"):
            return ""
        digest = hashlib.md5()
        for chunk in self._s3.get_object(Bucket="lake", Key=key)["Body"].iter_chunks(1 << 20):
            digest.update(chunk)
        return digest.hexdigest()


def mount(bed: Testbed, system: str, store: Store | None) -> Path:
    place, _, mode = system.partition("-")
    uri, options = "scratch:", []
    if store:
        uri, options = "s3://lake", [f"endpoint={store.proxy.endpoint}", f"write={mode}"]
    if place == "local":
        bed.local("data", uri, *options, cache=f"{shutil.disk_usage(bed.work).total >> 20}MiB")
        return bed.claims / "data"
    if place == "cluster":
        pair = Pair(bed, writable=True)
        options += ["copies=2"] if mode == "back" else []
        pair.run("fs", "mount", "/data", uri, *(f"--option={it}" for it in options)).check()
        pair.await_mount("data")
        return pair.host.root / "data"
    assert store, "rclone has no scratch mounts"
    point = bed.mount_point("data")
    command = ["rclone", "mount", ":s3:lake", str(point), f"--cache-dir={bed.directory('cache')}"]
    command += [f"--s3-endpoint={store.proxy.endpoint}", "--s3-provider=Minio", "--s3-env-auth"]
    bed.start([*command, *RCLONE_FLAGS], "vfs cache")
    until(point.is_mount, "rclone has mounted")
    return point


class Trial:
    """One job. Its run in a native directory says what every mount and bucket must have."""

    def __init__(self, bed: Testbed, job: Job, inputs: Path, limit: int) -> None:
        self._job = job
        self._limit = limit
        self._variables = {"INPUTS": str(inputs)}
        bed.environment |= self._variables
        prepared, native = bed.directory("prepared"), bed.directory("native")
        run(bed, job.prepare, prepared)
        self._before = read_tree(bed, prepared, limit)
        self._copy = f"cp -r {shlex.quote(str(prepared))}/. ."
        run(bed, self._copy, native)
        start, end = self._time(bed, native)
        self.native = [f"{end - start:.3f}", "", ""]
        self._after = read_tree(bed, native, limit)

    def measure(self, bed: Testbed, system: str) -> list[str]:
        """Returns a cell for each of FIGURES."""
        bed.environment |= self._variables
        store = None if "scratch" in system else Store(bed, self._limit, system != "rclone")
        directory = mount(bed, system, store)
        run(bed, self._copy, directory, self._limit)
        if store:
            store.await_tree(self._before)
        start, end = self._time(bed, directory)
        cells = [f"{end - start:.3f}", "", ""]
        if store:
            store.await_tree(self._after, VOLATILE)
            stored = max(end, store.last_change())
            cells[1:] = f"{stored - start:.2f}", f"{len(store.proxy.requests(start, stored)):,}"
        # Reading the mount may cause requests, so it comes after their count.
        shown = read_tree(bed, directory, self._limit)
        if wrong := differences(shown, self._after, VOLATILE):
            raise RuntimeError(f"{len(wrong)} wrong paths in the mount: {wrong[:3]}")
        if store and any(path.endswith(VOLATILE) for path in shown):
            store.await_tree(shown)
        return cells

    def _time(self, bed: Testbed, directory: Path) -> tuple[float, float]:
        # No program pays for earlier writes. The clock is that of the proxy's log.
        run(bed, "sync -f .", bed.work)
        start = time.time()
        run(bed, self._job.command, directory, self._limit)
        return start, time.time()


def main() -> None:
    parser = Parser("everyday", __doc__, jobs(Scale(1)))
    parser.add_selection("--on", SYSTEMS)
    parser.add_argument("--limit", type=count, default=900, help="seconds per step [default: 900]")
    arguments = parser.parse()
    isolate()
    scale = Scale(arguments.scale)
    systems = [name for name in arguments.on if name != "rclone" or shutil.which("rclone")]
    rows: list[tuple[str, ...]] = []
    failures = []
    with testbed() as shared:
        progress("creating the inputs")
        make_inputs(shared.work, scale)
        for number, name in enumerate(arguments.rows, 1):
            job = jobs(scale)[name]
            with testbed() as native:
                trial = Trial(native, job, shared.work, arguments.limit)
                columns = [[job.title, "", ""], FIGURES, trial.native]
                for system in systems:
                    try:
                        with testbed() as bed:
                            cells = trial.measure(bed, system)
                    except Exception as error:
                        cells = ["failed", "", ""]
                        failures.append((system, f"{name} on {system}: {error}"))
                        progress(failures[-1][1])
                    figures = "; ".join(filter(None, cells))
                    progress(f"{number} of {len(arguments.rows)}, {name} on {system}: {figures}")
                    columns.append(cells)
            rows += zip(*columns, strict=True)
    header("Program", "Figure", "native", *systems)
    for line in rows:
        row(*line)
    for _, failure in failures:
        print(f"everyday: {failure}", file=sys.stderr)
    sys.exit(any(system != "rclone" for system, _ in failures))


if __name__ == "__main__":
    main()
