"""Four workers in two zones, and a node in a third zone that has none."""

import json
import os

import jobs
import pytest
from clusters import FILE_SIZE, Cluster, content_of, fill, metric
from daemons import until
from jobs import steps_of
from test_clusters import FILES, create, expected_steps, local_share, paths_in, read_epoch

from forebay import homes

ZONES = {0: "a", 1: "b", 2: "a", 3: "b", 4: "c", 5: "a"}
ALL_BYTES = FILES * FILE_SIZE

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def start(bed, start_cluster):
    def start(are_separate, **options):
        cluster = Cluster(bed, fill(bed.directory("store"), FILES), **options)
        cluster.set_zones(ZONES, are_separate)
        for node in range(4):
            cluster.start_worker(node)
        for node in range(4):
            cluster.mount(node)
        until(lambda: total(cluster, "cluster_workers") == 4 * 4, "the workers know each other")
        return cluster

    return start


def total(cluster, name, nodes=range(4)):
    return sum(metric(cluster.workers[node].http, f"forebay_worker_{name}") for node in nodes)


def read_all(mount):
    for index in reversed(range(FILES)):
        assert (mount / str(index)).read_bytes() == content_of(index)


def test_no_byte_of_an_epoch_crosses_the_zones(start):
    cluster = start(are_separate=True)
    with jobs.start(4) as job:
        job.call(create, cluster.mounts, True)
        assert steps_of(read_epoch(job)) == expected_steps(4)
    cluster.mount(5, has_worker=False)
    read_all(cluster.mounts[5])
    assert total(cluster, "from_peers_bytes_total") > 0
    assert total(cluster, "across_zones_bytes_total") == 0
    assert total(cluster, "from_ufs_bytes_total", [0, 2]) == ALL_BYTES

    cluster.mount(4, has_worker=False)
    read_all(cluster.mounts[4])
    assert total(cluster, "across_zones_bytes_total") == ALL_BYTES


def test_a_load_fills_each_zone_and_the_sampler_deals_within_them(start):
    cluster = start(are_separate=True)
    cluster.forebay("fs", "load", "/")
    for zone in [0, 2], [1, 3]:
        assert total(cluster, "from_ufs_bytes_total", zone) == ALL_BYTES
    located = [homes.locate(paths_in(cluster.mounts[node])) for node in range(4)]
    assert located[0].zone == located[2].zone != located[1].zone
    assert {node for pair in located[0].homes for node in pair} == {located[0].own, located[2].own}
    with jobs.start(4) as job:
        assert job.call(create, cluster.mounts) == [[]] * 4
        assert local_share([worker.http for worker in cluster.workers.values()], job) >= 0.85
    assert total(cluster, "across_zones_bytes_total") == 0
    assert total(cluster, "from_ufs_bytes_total") == 2 * ALL_BYTES


def test_the_replica_of_a_dirty_file_is_in_the_other_zone(start):
    cluster = start(are_separate=True, write="back", copies="2")

    def keeping():
        return {node for node in range(4) if total(cluster, "dirty_age_seconds", [node])}

    for node in range(4):
        with open(cluster.mounts[node] / f"new-{node}", "wb", 0) as file:
            file.write(b"dirty")
            os.fsync(file)
            until(lambda: len(keeping()) == 2, "two workers have the file")
            assert {ZONES[holder] for holder in keeping()} == {"a", "b"}
        until(lambda: not keeping(), "it is uploaded")


def test_without_the_setting_the_report_has_the_bytes_that_cross(start):
    cluster = start(are_separate=False)
    read_all(cluster.mounts[0])
    crossed = total(cluster, "across_zones_bytes_total")
    assert crossed == total(cluster, "from_ufs_bytes_total", [1, 3]) > 0

    def reported():
        return json.loads(cluster.forebay("report", "--json"))["total"]["bytes_across_zones"]

    until(lambda: reported() == crossed, "the workers have reported")
    assert "cross-zone" in cluster.forebay("report")
