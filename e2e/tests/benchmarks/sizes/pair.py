"""Two nodes with TLS. The measured program runs on the near one."""

import shutil

from process import until
from testbed import Testbed

from .cluster import ComputedCluster, read_all
from .machine import MIB
from .store import Bucket

SMALL_TIER = 256 * MIB


class Pair(ComputedCluster):
    """`near` and `far` are the sizes of the tiers, by default that of the whole disk.

    Homes are weighted by capacity, so a small tier is the home of hardly any file.
    """

    def __init__(
        self,
        bed: Testbed,
        near: int | None = None,
        far: int | None = None,
        *,
        writable: bool = False,
        link: int | None = None,
        delay_ms: int | None = None,
    ) -> None:
        super().__init__(bed, tls=True)
        self.tiers = bed.directory("tiers")
        disk = shutil.disk_usage(self.tiers).total
        self.near = self.add_worker(self.tiers / "near", near or disk, link)
        self.far = self.add_worker(self.tiers / "far", far or disk, link, delay_ms)
        self.host = self.add_host(writable)
        self.await_feature_level()

    def fill_near_cache(self) -> None:
        """Reads more than the near cache holds, from files that no row uses."""
        capacity, size = self.near.metric("tier_quota_bytes"), MIB // 2
        filler = Bucket("filler", 1, capacity * 9 // 8 // size, size)
        self.mount(filler)
        self.await_mount(filler.label)
        read_all(self.host, filler, filler.sample(len(filler)))
        if (share := self.near.metric("tier_used_bytes") / capacity) < 0.8:
            raise RuntimeError(f"the reader's cache is only {share:.0%} full")

    def await_mount(self, name: str) -> None:
        until(f"the FUSE host shows /{name}", (self.host.root / name).exists)

    def await_uploads(self) -> None:
        until(
            "the store has all files",
            lambda: (
                not (self.host.process.metric("pending_files") or self.near.metric("dirty_files"))
            ),
        )
