"""The fields and types in the JSON output of commands, from running them against a cluster."""

import json
import os
import signal
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

from references.commands import read
from references.sources import TIMEOUT_SECONDS, GenerationError

from interfaces.facts import Facts, Kind, unchanged
from interfaces.kinds.console import API, routes
from interfaces.playground import Lines, Playground
from interfaces.tree import Tree

# These accept `--json` only because their parent does.
WITHOUT_JSON = {"fs ahead", "fs cat", "quorum add", "quorum remove", "quorum transfer"}
# It needs masters that have lost their disks, which a playground cannot give.
NOT_RUN = {*WITHOUT_JSON, "quorum force"}
# A command of the journal is shown with the names of its Rust types, which may change.
OPAQUE = (".content.commands[].command",)
BACK = ("write=back", "copies=1")
TYPES = {
    bool: "boolean",
    dict: "object",
    float: "number",
    int: "number",
    list: "array",
    str: "string",
}


def extract(tree: Tree) -> Facts:
    commands = {
        command.name
        for command in read(tree.programs, "forebay").descendants()
        if not command.subcommands
        and any(each.syntax == "--json" for each in command.arguments + command.common)
    }
    with tempfile.TemporaryDirectory() as directory:
        cluster = Playground(tree.programs, Path(directory))
        with cluster.running("cluster", "--tier-size=64MiB") as processes:
            reading(cluster)
            # It fails if this machine has a problem.
            cluster.run("doctor", statuses=(0, 1))
            writing(cluster, processes[-1]["config"])
            # The load has failed for one file.
            cluster.run("jobs list")
            moving(cluster)
            events(cluster)
            console(cluster, processes[0]["address"], routes(tree))
        administration(cluster)
        jobs(cluster)
        caches(cluster)
    if others := commands - cluster.printed.keys() - {f"forebay {name}" for name in NOT_RUN}:
        raise GenerationError(f"`{min(others)}` takes --json: run it in {__file__}")
    return shapes(cluster.printed)


def mount(cluster: Playground, name: str, *options: str) -> Path:
    """Mounts a new under store that has the directory `dir`, and returns the store."""
    store = cluster.directory / name
    (store / "dir").mkdir(parents=True, exist_ok=True)
    flags = [f"--option={option}" for option in ("sync=never", *options)]
    cluster.run("fs mount", f"/{name}", f"file://{store}", *flags)
    return store


def reading(cluster: Playground) -> None:
    store = mount(cluster, "data")
    for name in ("file", "deleted", "dir/file"):
        (store / name).write_text("content")
    cluster.run("fs ls", "/data")
    # Loading it fails, which has a line of its own.
    (store / "deleted").unlink()
    cluster.run("fs load", "/data", statuses=(1,))
    for command in ("fs du", "fs find", "fs stat"):
        cluster.run(command, "/data")
    for command in ("fs location", "fs stat", "fs pin", "fs unpin"):
        cluster.run(command, "/data/file")
    (cluster.directory / "cluster/mount-0/data/file").read_bytes()

    def has_ratios(lines: Lines) -> bool:
        counters = [*lines[0].get("mounts", []), lines[0].get("total", {})]
        return all(each.get("hit_ratio", 0) is not None for each in counters)

    cluster.run_until("a hit ratio", has_ratios, "report")
    cluster.run("fs free", "/data")
    # It hides a directory of the store, which is a problem.
    cluster.run("fs mount", "/data/dir", "scratch:")
    cluster.run("fs sync", "/data")
    cluster.run("fs problems", "/")
    cluster.run("fs mounts", "/")
    cluster.run("fs unmount", "/data/dir")


def moving(cluster: Playground) -> None:
    old = f"secondary=file://{cluster.directory}/data"
    mount(cluster, "both", "write=through", old, "move_to=primary")
    cluster.run("fs move", "/both")
    cluster.run("fs cp", "/data/file", "/through/copy")
    # Between two mounts, it prints what `fs cp` does.
    cluster.run("fs mv", "/through/copy", "/both/moved")
    cluster.run_until("a move", a_mount_has("move"), "report")


def events(cluster: Playground) -> None:
    mount(cluster, "watched", "events=inotify")
    cluster.run_until("a source of events", a_mount_has("events"), "report")


def console(cluster: Playground, master: str, served: list[tuple[str, str]]) -> None:
    cluster.run("explain", "/data/file")
    for command in ("find", "top", "usage"):
        cluster.run(command, "/data")
    with cluster.daemon("ui", "--json", f"--master={master}") as line:
        started = json.loads(line)
        cluster.keep("ui", [started])
        # Only a request shows a new required parameter. The kind `console` has all other facts.
        for method, route in served:
            if route.startswith(API):
                names = answered_fields(started["url"], method, route)
                cluster.keep(f"ui {method} {route}", [dict.fromkeys(names)])


def answered_fields(console_url: str, method: str, route: str) -> list[str]:
    """Sends a request with nothing but a path, and returns the outermost fields of the answer."""
    url, path = urlsplit(console_url), "/data/file" if route == f"{API}explain" else "/data"
    with closing(HTTPConnection(url.netloc, timeout=TIMEOUT_SECONDS)) as connection:
        target = f"{url.path.rstrip('/')}{route}?path={path}"
        connection.request(method, target, headers={"X-Forebay-Action": "1"})
        response = connection.getresponse()
        return list(json.load(response)) if response.status == HTTPStatus.OK else []


def administration(cluster: Playground) -> None:
    with cluster.running("alone", "--workers=0", "--mounts=0") as (master,):
        cluster.run("quorum status")
        cluster.run("upgrade status")
        cluster.run("upgrade finish")
        cluster.run("release-lost")
        cluster.run("backup", cluster.directory / "backup")
        cluster.run("bench meta", "--operations=create,list", "--count=2", "--in-flight=1")
        # A master that stops in order compacts its journal, which leaves nothing to dump.
        os.kill(master["pid"], signal.SIGKILL)
    cluster.run("journal dump", cluster.directory / "alone/master-0")


def caches(cluster: Playground) -> None:
    point = cluster.directory / "local"
    point.mkdir()
    with cluster.daemon("local", point, cluster.directory / "data"):
        cluster.run("cache list")


def jobs(cluster: Playground) -> None:
    with cluster.running("pair", "--workers=2", "--mounts=0", "--tier-size=64MiB") as processes:
        (drain,) = drained = cluster.ask("drain", processes[-1]["address"])
        cluster.keep("drain", drained)
        cluster.run("jobs list")
        cluster.run("jobs cancel", str(drain["id"]))


def writing(cluster: Playground, fuse_config: str) -> None:
    mount(cluster, "through", "write=through")
    back = mount(cluster, "back", *BACK)
    cluster.run("fs mkdir", "/through/new")
    cluster.run("fs put", cluster.directory / "data/file", "/through/new/first")
    cluster.run("fs mv", "/through/new/first", "/through/new/second")
    cluster.run("fs rm", "/through/new/second")

    root = cluster.directory / "writable"
    root.mkdir()
    with cluster.daemon(
        "fuse",
        f"--config={fuse_config}",
        FOREBAY_MOUNT_POINT=str(root),
        FOREBAY_WRITABLE="true",
        FOREBAY_HTTP="127.0.0.1:0",
    ):
        fail_uploads(root / "back/dir", ("retried", "discarded"), back / "dir")
        cluster.run_until("a dirty file", a_mount_has("dirty"), "report")
        cluster.run("fs flush", "/through")
        # Dirty files become unsent ones when their mount goes.
        cluster.run("fs unmount", "--force", "/back")
        cluster.run_until("two unsent files", has_unsent_files, "fs problems", "/")
        repair(back / "dir")
        mount(cluster, "back", *BACK)
        cluster.run("fs retry", "/back/dir/retried")
        cluster.run("fs discard", "/back/dir/discarded")


def fail_uploads(directory: Path, names: tuple[str, ...], directory_in_store: Path) -> None:
    """Writes files whose directory in the store is replaced by a file before they are closed."""
    with suppress(OSError), ExitStack() as opened:
        for name in names:
            opened.enter_context((directory / name).open("wb", buffering=0)).write(b"content")
        directory_in_store.rmdir()
        directory_in_store.touch()


def repair(directory_in_store: Path) -> None:
    directory_in_store.unlink()
    directory_in_store.mkdir()


def has_unsent_files(lines: Lines) -> bool:
    return sum("unsent" in line.values() for line in lines) == 2


def a_mount_has(field: str) -> Callable[[Lines], bool]:
    return lambda lines: any(each.get(field) for each in lines[0].get("mounts", []))


def shapes(printed: dict[str, Lines]) -> Facts:
    """The types of each field. One that was always null has none."""
    types: dict[str, set[str]] = defaultdict(set)
    for command, lines in printed.items():
        for path, value in (each for line in lines for each in fields("", line)):
            types[f"{command} {path}"] |= set() if value is None else {TYPES[type(value)]}
    return {name: "|".join(sorted(found)) for name, found in types.items()}


def fields(path: str, value: object) -> Iterator[tuple[str, object]]:
    """Everything below a value, with paths as in jq."""
    children: list[tuple[str, object]] = []
    if isinstance(value, dict):
        children = [(f"{path}.{key}", child) for key, child in value.items()]
    elif isinstance(value, list):
        children = [(f"{path}[]", child) for child in value]
    for name, child in children:
        yield name, None if name in OPAQUE else child
        if name not in OPAQUE:
            yield from fields(name, child)


JSON = Kind("json", extract, unchanged, "print it as before, beside any new field")
