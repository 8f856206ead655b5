"""The sampler on real workers and mounts, with one rank for each node."""

import json
import os

import jobs
import pytest
from clusters import FILE_SIZE, content_of, fill, metric
from daemons import until
from jobs import pytorch_batches, steps_of
from torch.utils import data

from forebay import homes
from forebay.torch import DistributedSampler, deal_shards

BATCH = 24
# For four ranks, eight steps and a short last one.
FILES = 8 * 4 * BATCH + 4
FROM_PEERS = "forebay_worker_from_peers_bytes_total"

pytestmark = pytest.mark.timeout(300)


class Files:
    def __init__(self, mount):
        self.paths = paths_in(mount)

    def __len__(self):
        return len(self.paths)

    def __getitem__(self, index):
        with open(self.paths[index], "rb") as file:
            assert file.read() == content_of(index)
        return index


def paths_in(mount):
    return [f"{mount}/{index}" for index in range(FILES)]


@pytest.fixture
def store(bed):
    return fill(bed.directory("store"), FILES)


def create(rank, mounts, is_plain=False):
    rank.dataset = Files(mounts[rank.number])
    if is_plain:
        rank.sampler = data.DistributedSampler(rank.dataset)
    else:
        rank.sampler = DistributedSampler(rank.dataset, paths=rank.dataset.paths, batch_size=BATCH)
    return rank.warnings


def start_epoch(rank, epoch):
    rank.sampler.set_epoch(epoch)
    rank.batches = iter(data.DataLoader(rank.dataset, BATCH, sampler=rank.sampler))


def read(rank, steps=FILES):
    return [batch.tolist() for _, batch in zip(range(steps), rank.batches, strict=False)]


def refresh(rank):
    rank.sampler.refresh()


def read_epoch(job, epoch=0):
    job.call(start_epoch, epoch)
    return job.call(read)


def expected_steps(ranks, epoch=0):
    return steps_of(pytorch_batches(FILES, ranks, BATCH, epoch))


def homes_in(mount):
    return homes.locate(paths_in(mount)).homes


def share_at_home(batches, node, homes_of):
    """Returns the share of a rank's samples whose home is its node."""
    samples = [index for batch in batches for index in batch]
    return sum(homes_of[index] == (f"node-{node}",) for index in samples) / len(samples)


def local_share(workers, job):
    """Reads an epoch, and returns the share of its bytes that no worker got from another."""
    assert steps_of(read_epoch(job)) == expected_steps(len(workers))
    return 1 - sum(metric(http, FROM_PEERS) for http in workers) / (FILES * FILE_SIZE)


def test_a_volume_names_the_homes_of_files_and_its_own_node(start_cluster, store, tmp_path):
    cluster = start_cluster(store, nodes=2)
    paths = [paths_in(cluster.mounts[node])[:64] for node in range(2)]
    first, second = map(homes.locate, paths)
    assert (first.own, second.own) == ("node-0", "node-1")
    assert first.homes == second.homes and set(first.homes) == {("node-0",), ("node-1",)}

    urls = [f"forebay://data/{index}" for index in range(64)]
    assert homes.locate(urls, {"mounts": {"data": cluster.mounts[1]}}) == second
    assert homes.locate([cluster.mounts[0] / "missing", tmp_path]) == homes.Located([(), ()])
    for worker in cluster.workers.values():
        assert metric(worker.http, "forebay_worker_from_ufs_bytes_total") == 0


@pytest.mark.parametrize("is_loaded", [True, False])
def test_most_bytes_are_local_on_four_nodes(start_cluster, store, is_loaded):
    cluster = start_cluster(store, nodes=4)
    if is_loaded:
        cluster.forebay("fs", "load", "/")
    with jobs.start(4) as job:
        assert job.call(create, cluster.mounts) == [[]] * 4
        share = local_share([worker.http for worker in cluster.workers.values()], job)
    print(f"local share: {share:.3f}")
    assert share >= 0.85


class Playground:
    """Four workers that have loaded the store, each with a mount."""

    def __init__(self, bed, store):
        processes = bed.playground(str(store), "--workers=4", "--mounts=4", "--tier-size=1GiB")
        self.workers = [process for process in processes if process["role"] == "worker"]
        self.https = [worker["http"] for worker in self.workers]
        self.mounts = [process["mount_point"] for process in processes if process["role"] == "fuse"]
        self._bed = bed
        self._master = f"--master={processes[0]['address']}"
        bed.forebay("fs", "load", "/", self._master)

    def home_of(self, index):
        lines = self._bed.forebay("fs", "location", f"/{index}", "--json", self._master)
        return tuple(row["address"] for row in map(json.loads, lines.splitlines()) if row["home"])


def use_homes(rank, nodes, homes_of):
    def locate(paths, storage_options=None):
        found = [homes_of[int(os.path.basename(path))] for path in paths]
        return homes.Located(found, nodes[rank.number])

    homes.locate = locate


def test_most_bytes_are_local_on_a_playground_whose_homes_are_known(bed, store):
    """The mounts of a playground name no homes, so `forebay fs location` supplies them."""
    playground = Playground(bed, store)
    homes_of = [playground.home_of(index) for index in range(FILES)]
    with jobs.start(4) as job:
        job.call(use_homes, [worker["address"] for worker in playground.workers], homes_of)
        job.call(create, playground.mounts)
        share = local_share(playground.https, job)
    print(f"local share: {share:.3f}")
    assert share >= 0.85


def test_mounts_that_name_no_homes_give_the_plain_order_and_one_warning(bed, store):
    playground = Playground(bed, store)
    with jobs.start(4) as job:
        (warning,), *others = job.call(create, playground.mounts)
        assert "plain order: no rank has a mount that names the nodes" in warning
        assert others == [[]] * 3
        assert read_epoch(job) == pytorch_batches(FILES, 4, BATCH)


def test_few_bytes_are_local_with_the_sampler_of_pytorch(bed, store):
    """Shows that `local_share` notices reads from other nodes."""
    playground = Playground(bed, store)
    with jobs.start(4) as job:
        job.call(create, playground.mounts, True)
        share = local_share(playground.https, job)
    print(f"local share: {share:.3f}")
    assert share < 0.5


def test_a_worker_joins_during_an_epoch(start_cluster, store):
    cluster = start_cluster(store, nodes=2)
    cluster.mount(2)
    cluster.announce_pods(range(3))
    with jobs.start(3) as job:
        job.call(create, cluster.mounts)
        job.call(start_epoch, 0)
        early = job.call(read, 3)
        cluster.start_worker(2)
        until(lambda: ("node-2",) in homes_in(cluster.mounts[0]), "the worker is a home")
        # The running epoch keeps its table.
        job.call(refresh)
        assert steps_of(early) + steps_of(job.call(read)) == expected_steps(3)

        batches = read_epoch(job, 1)
    assert steps_of(batches) == expected_steps(3, epoch=1)
    assert share_at_home(batches[2], 2, homes_in(cluster.mounts[2])) > 0.6


def test_a_worker_is_killed_during_an_epoch(start_cluster, store):
    cluster = start_cluster(store, nodes=3)
    cluster.forebay("fs", "load", "/")
    with jobs.start(3) as job:
        job.call(create, cluster.mounts)
        job.call(start_epoch, 0)
        early = job.call(read, 3)
        cluster.kill_worker(1)
        assert steps_of(early) + steps_of(job.call(read)) == expected_steps(3)

        job.call(refresh)
        assert steps_of(read_epoch(job, 1)) == expected_steps(3, epoch=1)


def resume(rank, epoch, samples):
    rank.sampler.resume(epoch, samples)


def test_a_job_resumes_on_other_nodes(start_cluster, store):
    cluster = start_cluster(store, nodes=4)
    cluster.announce_pods([0, 1])
    with jobs.start(2) as job:
        job.call(create, cluster.mounts)
        job.call(start_epoch, 5)
        before = job.call(read, 2)
    cluster.announce_pods([3, 2, 1])
    with jobs.start(3) as job:
        job.call(create, [cluster.mounts[node] for node in (3, 2, 1)])
        job.call(resume, 5, 2 * BATCH * 2)
        after = read_epoch(job, 5)
    samples = [index for step in steps_of(before) + steps_of(after) for index in step]
    assert set(samples) == set(range(FILES))
    assert len(samples) == FILES + 2, "two samples pad the last step"
    assert share_at_home(after[0], 3, homes_in(cluster.mounts[3])) > 0.6


def shards_of(rank):
    return [int(os.path.basename(path)) for path in deal_shards(rank.dataset.paths)]


def test_a_rank_without_a_worker_reads_what_the_others_have_no_place_for(start_cluster, store):
    cluster = start_cluster(store, nodes=2)
    cluster.mount(2, has_worker=False)
    cluster.announce_pods(range(3))
    homes_of = homes_in(cluster.mounts[2])
    with jobs.start(3) as job:
        assert job.call(create, cluster.mounts) == [[]] * 3
        batches = read_epoch(job)
        shards = job.call(shards_of)
    assert steps_of(batches) == expected_steps(3)
    assert sorted(shard for share in shards for shard in share) == list(range(FILES))
    for node in range(2):
        assert share_at_home(batches[node][:-1], node, homes_of) > 0.9
        assert share_at_home([shards[node]], node, homes_of) == 1
