"""Memory limits and throw-away file systems, which need root, and the page cache."""

import os
import shutil
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path

from testbed import Testbed

MIB, GIB = 1 << 20, 1 << 30
MEMORY_LIMIT = GIB
INODE_BYTES = 256
CGROUPS = Path("/sys/fs/cgroup")


def run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{command[0]}: {done.stderr}")
    return done.stdout.strip()


def parent_cgroup() -> Path:
    """Returns the cgroup nearest to this process whose children can have memory limits."""
    lines = Path("/proc/self/cgroup").read_text().splitlines()
    paths = {kind: path[1:] for _, kind, path in (line.split(":", 2) for line in lines)}
    if "memory" in paths:
        return CGROUPS / "memory" / paths["memory"]
    # In version 2, a cgroup that has processes cannot pass on controllers.
    for path in Path(paths[""]), *Path(paths[""]).parents:
        if "memory" in (CGROUPS / path / "cgroup.subtree_control").read_text().split():
            return CGROUPS / path
    raise RuntimeError("cannot limit memory: no cgroup has the memory controller enabled")


class Cgroup:
    """The memory limit of one container, without swap."""

    def __init__(self, bed: Testbed) -> None:
        self._path = Path(tempfile.mkdtemp(prefix="forebay-sizes.", dir=parent_cgroup()))
        bed.cleanup.callback(self._path.rmdir)
        if (self._path / "memory.max").exists():
            limit, swap, self._events = "memory.max", "memory.swap.max", "memory.events"
        else:
            limit, swap = "memory.limit_in_bytes", "memory.swappiness"
            self._events = "memory.oom_control"
        (self._path / limit).write_text(str(MEMORY_LIMIT))
        if (self._path / swap).exists():
            (self._path / swap).write_text("0")

    def launcher(self) -> list[str | Path]:
        """Returns a command that joins the cgroup, and then runs its further arguments."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self._path / "cgroup.procs"]

    def oom_kills(self) -> int:
        words = (self._path / self._events).read_text().split()
        return int(words[words.index("oom_kill") + 1])


def require_disk(bed: Testbed, size: int) -> None:
    free, needed = shutil.disk_usage(bed.work).free, size + GIB
    if free < needed:
        raise RuntimeError(
            f"needs {needed / 1e9:.1f} GB, but {bed.work.parent} has {free / 1e9:.1f} GB free; "
            "set TMPDIR to another disk"
        )


def drop_pages(*paths: Path) -> None:
    """Drops the clean pages of files, and of all files below directories, from the page cache."""
    for path in paths:
        for file in path.rglob("*") if path.is_dir() else [path]:
            # A cache may evict a file at any time.
            with suppress(FileNotFoundError, IsADirectoryError), file.open("rb", 0) as opened:
                os.posix_fadvise(opened.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def file_system(bed: Testbed, size: int, inodes: int) -> Path:
    """Mounts an image of ext4, which is deleted much faster than millions of files are."""
    require_disk(bed, size)
    point = bed.directory("disk")
    with tempfile.NamedTemporaryFile(dir=bed.work) as image:
        image.truncate(size)
        layout = ["-b4096", "-m0", f"-I{INODE_BYTES}", f"-N{inodes}", "-O^has_journal"]
        run("mkfs.ext4", "-q", *layout, "-Elazy_itable_init=1", image.name)
        # Without direct I/O, the page cache would hold all data a second time.
        device = run("losetup", "--find", "--show", "--direct-io=on", image.name)
    try:
        run("mount", "-o", "noatime,noinit_itable,nobarrier", device, point)
        bed.cleanup.callback(run, "umount", "--lazy", point)
    finally:
        # Linux defers this until the device is unmounted, and then frees the deleted image.
        run("losetup", "--detach", device)
    return point


def small_file_tier(bed: Testbed, files: int, names: int) -> tuple[Path, int]:
    """Returns directory and size of a tier that holds files of 4 KiB below its low watermark.

    It also requires room beside the tier for the metadata of `names` files.
    """
    size, inodes = int(files * 4096 / 0.9), int(files * 1.2) + 20_000
    image = size + inodes * INODE_BYTES + 512 * MIB
    require_disk(bed, image + names * 150)
    return file_system(bed, image, inodes) / "tier", size
