"""The sampler on real workers and mounts, with one rank for each node."""

import json
import os

import jobs
import pytest
from cluster import Cluster
from daemons import until
from jobs import pytorch_batches, steps_of
from samples import FILE_SIZE, content_of, fill
from torch.utils import data

from forebay import homes
from forebay.torch import DistributedSampler, deal_shards

BATCH = 24
# For four ranks, eight steps and a short last one.
FILES = 8 * 4 * BATCH + 4
FROM_PEERS = "from_peers_bytes_total"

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


def files_at_home(mount):
    """Returns the files whose first home is the node of a mount."""
    located = homes.locate(paths_in(mount))
    return {index for index, nodes in enumerate(located.homes) if nodes[0] == located.own}


def share_at_home(batches, mount):
    """Returns the share of a rank's samples whose home is its node."""
    samples = [index for batch in batches for index in batch]
    return len(files_at_home(mount).intersection(samples)) / len(samples)


def local_share(workers, job):
    """Reads an epoch, and returns the share of its bytes that no worker got from another."""
    assert steps_of(read_epoch(job)) == expected_steps(len(workers))
    return 1 - sum(worker.metric(FROM_PEERS) for worker in workers) / (FILES * FILE_SIZE)


def test_a_volume_names_the_homes_of_files_and_its_own_node(start_cluster, store, tmp_path):
    cluster = start_cluster(store, nodes=2)
    paths = [paths_in(cluster.volumes[node])[:64] for node in range(2)]
    first, second = map(homes.locate, paths)
    assert first.own != second.own and first.homes == second.homes
    assert set(first.homes) == {(first.own, second.own), (second.own, first.own)}

    urls = [f"forebay://data/{index}" for index in range(64)]
    assert homes.locate(urls, {"mounts": {"data": cluster.volumes[1]}}) == second
    others = [cluster.volumes[0] / "missing", tmp_path, cluster.volumes[0], "a\0b", paths[0][7]]
    assert homes.locate(others).homes == [()] * 4 + [first.homes[7]]
    for worker in cluster.workers:
        assert worker.metric("from_ufs_bytes_total") == 0


@pytest.mark.parametrize("is_loaded", [True, False])
def test_most_bytes_are_local_on_four_nodes(start_cluster, store, is_loaded):
    cluster = start_cluster(store, nodes=4)
    if is_loaded:
        cluster.run("fs", "load", "/").check()
    with jobs.start(4) as job:
        assert job.call(create, cluster.volumes) == [[]] * 4
        share = local_share(cluster.workers, job)
    print(f"local share: {share:.3f}")
    assert share >= 0.85


def loaded_workers(bed, store):
    """Returns a cluster of four workers that have loaded the store, and a plain mount of each."""
    cluster = Cluster(bed, mounts=[{"path": "/", "uri": f"file://{store}"}])
    for _ in range(4):
        cluster.add_worker()
    cluster.run("fs", "load", "/").check()
    return cluster, [cluster.add_host(node=node).root for node in range(4)]


def home_of(cluster, index):
    lines = cluster.run("fs", "location", f"/{index}", "--json").check()
    return next(row["address"] for row in map(json.loads, lines.splitlines()) if row["home"])


def test_most_bytes_are_local_in_plain_mounts(bed, store):
    cluster, mounts = loaded_workers(bed, store)
    with jobs.start(4) as job:
        assert job.call(create, mounts) == [[]] * 4
        share = local_share(cluster.workers, job)
    print(f"local share: {share:.3f}")
    assert share >= 0.85


def test_mounts_name_the_homes_that_the_masters_name(bed, store):
    cluster, mounts = loaded_workers(bed, store)
    at_home = [files_at_home(mount) for mount in mounts]
    assert sorted(index for files in at_home for index in files) == list(range(FILES))
    for worker, files in zip(cluster.workers, at_home, strict=True):
        named = {home_of(cluster, index) for index in sorted(files)[::40]}
        assert named == {worker.settings["advertise"]}


def test_files_outside_of_mounts_give_the_plain_order_and_one_warning(store):
    with jobs.start(4) as job:
        (warning,), *others = job.call(create, [store] * 4)
        assert "plain order: no rank has a mount that names the nodes" in warning
        assert others == [[]] * 3
        assert read_epoch(job) == pytorch_batches(FILES, 4, BATCH)


def test_few_bytes_are_local_with_the_sampler_of_pytorch(bed, store):
    """Shows that `local_share` notices reads from other nodes."""
    cluster, mounts = loaded_workers(bed, store)
    with jobs.start(4) as job:
        job.call(create, mounts, True)
        share = local_share(cluster.workers, job)
    print(f"local share: {share:.3f}")
    assert share < 0.5


def knows_all_workers(cluster):
    located = [homes.locate(paths_in(mount)) for mount in cluster.volumes.values()]
    own = {it.own for it in located}
    return all({nodes[0] for nodes in it.homes} == own for it in located)


def test_a_worker_joins_during_an_epoch(start_cluster, store):
    cluster = start_cluster(store, nodes=2)
    cluster.add_volume(2)
    with jobs.start(3) as job:
        job.call(create, cluster.volumes)
        job.call(start_epoch, 0)
        early = job.call(read, 3)
        cluster.add_worker()
        until(lambda: knows_all_workers(cluster), "each mount knows the worker")
        # The running epoch keeps its table.
        job.call(refresh)
        assert steps_of(early) + steps_of(job.call(read)) == expected_steps(3)

        batches = read_epoch(job, 1)
    assert steps_of(batches) == expected_steps(3, epoch=1)
    assert share_at_home(batches[2], cluster.volumes[2]) > 0.6


def test_a_worker_is_killed_during_an_epoch(start_cluster, store):
    cluster = start_cluster(store, nodes=3)
    cluster.run("fs", "load", "/").check()
    with jobs.start(3) as job:
        job.call(create, cluster.volumes)
        job.call(start_epoch, 0)
        early = job.call(read, 3)
        cluster.workers[1].kill()
        assert steps_of(early) + steps_of(job.call(read)) == expected_steps(3)

        job.call(refresh)
        assert steps_of(read_epoch(job, 1)) == expected_steps(3, epoch=1)


def resume(rank, epoch, samples):
    rank.sampler.resume(epoch, samples)


def test_a_job_resumes_on_other_nodes(start_cluster, store):
    cluster = start_cluster(store, nodes=4)
    with jobs.start(2) as job:
        job.call(create, cluster.volumes)
        job.call(start_epoch, 5)
        before = job.call(read, 2)
    with jobs.start(3) as job:
        job.call(create, [cluster.volumes[node] for node in (3, 2, 1)])
        job.call(resume, 5, 2 * BATCH * 2)
        after = read_epoch(job, 5)
    samples = [index for step in steps_of(before) + steps_of(after) for index in step]
    assert set(samples) == set(range(FILES))
    assert len(samples) == FILES + 2, "two samples pad the last step"
    assert share_at_home(after[0], cluster.volumes[3]) > 0.6


def shards_of(rank):
    return [int(os.path.basename(path)) for path in deal_shards(rank.dataset.paths)]


def test_a_rank_without_a_worker_reads_what_the_others_have_no_place_for(start_cluster, store):
    cluster = start_cluster(store, nodes=2)
    cluster.add_volume(2, has_worker=False)
    with jobs.start(3) as job:
        assert job.call(create, cluster.volumes) == [[]] * 3
        batches = read_epoch(job)
        shards = job.call(shards_of)
    assert steps_of(batches) == expected_steps(3)
    assert sorted(shard for share in shards for shard in share) == list(range(FILES))
    for node in range(2):
        assert share_at_home(batches[node][:-1], cluster.volumes[node]) > 0.9
        assert share_at_home([shards[node]], cluster.volumes[node]) == 1
