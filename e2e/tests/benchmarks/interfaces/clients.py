"""Each interface of Forebay, and the peer that does the same work on the store.

A client gets prefixes of the bucket `lake`, and directories on the disk.
"""

import os
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import fsspec
import s3fs
from daemons import until
from forebay import ForebayFileSystem
from spark import SHORT_JOB
from testbed import Service, Testbed


@dataclass
class Client:
    """`None`: the interface has no such call."""

    # Returns the name of each file, among other text.
    list: Callable[[str], str]
    read: Callable[[str, Path], object] | None
    write: Callable[[Path, str], object] | None
    copy: Callable[[str, str], object]
    rename: Callable[[str, str], object]
    remove: Callable[[str], object]
    # Forebay caches the files; a peer copies them to the directory.
    load: Callable[[str, Path], object] | None = None


def runner(bed: Testbed, *command: str, **variables: str) -> Callable[..., str]:
    environment = bed.environment | variables
    return lambda *words: subprocess.check_output([*command, *words], env=environment, text=True)


def rclone_flags(service: Service) -> list[str]:
    flags = ["--config=", "--s3-provider=Minio", f"--s3-endpoint={service.endpoint}"]
    flags += [f"--s3-access-key-id={service.key}", f"--s3-secret-access-key={service.secret}"]
    return [*flags, "--s3-no-check-bucket"]


def rclone(bed: Testbed, service: Service) -> Client:
    run = runner(bed, "rclone", "--quiet", *rclone_flags(service))

    return Client(
        list=lambda prefix: run("lsl", "--use-server-modtime", f":s3:lake/{prefix}"),
        read=lambda prefix, target: run("copy", f":s3:lake/{prefix}", target),
        write=lambda source, prefix: run("copy", source, f":s3:lake/{prefix}"),
        copy=lambda old, new: run("copy", f":s3:lake/{old}", f":s3:lake/{new}"),
        rename=lambda old, new: run("move", f":s3:lake/{old}", f":s3:lake/{new}"),
        remove=lambda prefix: run("delete", f":s3:lake/{prefix}"),
    )


def coreutils(bed: Testbed, mount: Path) -> Client:
    run = runner(bed)
    return Client(
        list=lambda prefix: run("ls", "-lR", mount / prefix),
        read=lambda prefix, target: run("cp", "-r", mount / prefix, target),
        write=lambda source, prefix: run("cp", "-r", source, mount / prefix),
        copy=lambda old, new: run("cp", "-r", mount / old, mount / new),
        rename=lambda old, new: run("mv", mount / old, mount / new),
        remove=lambda prefix: run("rm", "-r", mount / prefix),
    )


def rclone_mount(bed: Testbed, store: Service) -> Path:
    """Like Forebay with `write=back`, it caches files, and uploads them after `close`."""
    point = bed.mount_point("rclone")
    flags = ["--vfs-cache-mode=full", "--vfs-write-back=0", "--use-server-modtime", "-v"]
    flags += [f"--cache-dir={bed.directory('cache')}", *rclone_flags(store)]
    bed.start(["rclone", "mount", ":s3:lake", point, *flags], "vfs cache")
    until(point.is_mount, "rclone has mounted")
    return point


def of_fsspec(fs: fsspec.AbstractFileSystem) -> Client:
    return Client(
        list=lambda prefix: str(fs.find(f"lake/{prefix}", detail=True)),
        read=lambda prefix, target: fs.get(f"lake/{prefix}", str(target), recursive=True),
        write=lambda source, prefix: fs.put(str(source), f"lake/{prefix}", recursive=True),
        copy=lambda old, new: fs.copy(f"lake/{old}", f"lake/{new}", recursive=True),
        rename=lambda old, new: fs.mv(f"lake/{old}", f"lake/{new}", recursive=True),
        remove=lambda prefix: fs.rm(f"lake/{prefix}", recursive=True),
    )


def of_s3fs(store: Service) -> Client:
    it = of_fsspec(
        s3fs.S3FileSystem(key=store.key, secret=store.secret, endpoint_url=store.endpoint)
    )
    # Its own `mv` fails on directories without markers.
    it.rename = lambda old, new: (it.copy(old, new), it.remove(old))
    return it


def hadoop(bed: Testbed, scheme: str, **settings: object) -> Client:
    """`hadoop fs`. Each call starts Java."""
    home = bed.directory("hadoop")
    (home / "core-site.xml").write_text("<configuration/>")
    classes = f"{home}:{os.environ['FOREBAY_JAR']}:{os.environ['EXAMPLES']}/*"
    command = ["java", SHORT_JOB, "-cp", classes]
    command += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "org.apache.hadoop.fs.FsShell"]
    settings["hadoop.tmp.dir"] = home
    run = runner(bed, *command, *(f"-D{key}={value}" for key, value in settings.items()))
    root = f"{scheme}://lake"
    return Client(
        list=lambda prefix: run("-ls", "-R", f"{root}/{prefix}"),
        read=lambda prefix, target: run("-get", f"{root}/{prefix}", target),
        write=lambda source, prefix: run("-put", "-d", source, f"{root}/{prefix}"),
        copy=lambda old, new: run("-cp", "-d", f"{root}/{old}", f"{root}/{new}"),
        rename=lambda old, new: run("-mv", f"{root}/{old}", f"{root}/{new}"),
        remove=lambda prefix: run("-rm", "-r", f"{root}/{prefix}"),
    )


def commands(bed: Testbed, mount: Path) -> Client:
    """`fs cat` and `fs put` take one file, so programs copy trees in the mount."""
    return Client(
        list=lambda prefix: bed.forebay("fs", "find", mount / prefix),
        read=None,
        write=None,
        copy=lambda old, new: bed.forebay("fs", "cp", "--json", mount / old, mount / new),
        rename=lambda old, new: bed.forebay("fs", "mv", mount / old, mount / new),
        remove=lambda prefix: bed.forebay("fs", "rm", "-r", mount / prefix),
        load=lambda prefix, _: bed.forebay("fs", "load", "--json", mount / prefix),
    )


# The name of each peer.
PEERS = {
    "mount": "rclone mount",
    "gateway": "rclone on the store",
    "python": "s3fs",
    "jar": "S3A",
    "commands": "rclone",
}


def start(bed: Testbed, interface: str, store: Service) -> tuple[Client, Client]:
    """Starts `forebay local`. Returns the client of an interface, and that of its peer."""
    # A call returns when that of the peer does: before or after the upload.
    options = f"endpoint={store.endpoint}", f"write={'back' if interface == 'mount' else 'through'}"
    gateway = bed.gateway({"lake": "s3://lake"}, *options, cache="4GiB", claim="forebay")
    root = bed.claims / "forebay"
    match interface:
        case "mount":
            return coreutils(bed, root / "lake"), coreutils(bed, rclone_mount(bed, store))
        case "gateway":
            return rclone(bed, gateway), rclone(bed, store)
        case "python":
            return of_fsspec(ForebayFileSystem(root=root)), of_s3fs(store)
        case "jar":
            s3a = {"endpoint": store.endpoint, "endpoint.region": "us-east-1"}
            s3a |= {
                "access.key": store.key,
                "secret.key": store.secret,
                "path.style.access": "true",
            }
            peer = hadoop(bed, "s3a", **{f"fs.s3a.{key}": value for key, value in s3a.items()})
            return hadoop(bed, "forebay", **{"fs.forebay.root": root}), peer
        case _:
            peer = rclone(bed, store)
            return commands(bed, root / "lake"), replace(
                peer, read=None, write=None, load=peer.read
            )
