"""Four workers in two zones, and a node in a third zone that has none."""

import json
import os

import jobs
import pytest
from daemons import until
from jobs import steps_of
from samples import FILE_SIZE, content_of, fill
from test_clusters import FILES, create, expected_steps, local_share, paths_in, read_epoch

from forebay import homes

ZONES = {0: "a", 1: "b", 2: "a", 3: "b", 4: "c", 5: "a"}
ALL_BYTES = FILES * FILE_SIZE

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def start(bed, start_cluster):
    def start(are_separate, **options):
        store = fill(bed.directory("store"), FILES)
        return start_cluster(store, 4, (ZONES, are_separate), **options)

    return start


def total(cluster, name, nodes=range(4)):
    return sum(cluster.workers[node].metric(name) for node in nodes)


def read_all(mount):
    for index in reversed(range(FILES)):
        assert (mount / str(index)).read_bytes() == content_of(index)


def test_no_byte_of_an_epoch_crosses_the_zones(start):
    cluster = start(are_separate=True)
    with jobs.start(4) as job:
        job.call(create, cluster.volumes, True)
        assert steps_of(read_epoch(job)) == expected_steps(4)
    cluster.add_volume(5, has_worker=False)
    read_all(cluster.volumes[5])
    assert total(cluster, "from_peers_bytes_total") > 0
    assert total(cluster, "across_zones_bytes_total") == 0
    assert total(cluster, "from_ufs_bytes_total", [0, 2]) == ALL_BYTES

    cluster.add_volume(4, has_worker=False)
    read_all(cluster.volumes[4])
    assert total(cluster, "across_zones_bytes_total") == ALL_BYTES


def test_a_load_fills_each_zone_and_the_sampler_deals_within_them(start):
    cluster = start(are_separate=True)
    cluster.run("fs", "load", "/").check()
    for zone in [0, 2], [1, 3]:
        assert total(cluster, "from_ufs_bytes_total", zone) == ALL_BYTES
    located = [homes.locate(paths_in(cluster.volumes[node])) for node in range(4)]
    assert located[0].zone == located[2].zone != located[1].zone
    assert {node for pair in located[0].homes for node in pair} == {located[0].own, located[2].own}
    with jobs.start(4) as job:
        assert job.call(create, cluster.volumes) == [[]] * 4
        assert local_share(cluster.workers, job) >= 0.85
    assert total(cluster, "across_zones_bytes_total") == 0
    assert total(cluster, "from_ufs_bytes_total") == 2 * ALL_BYTES


def test_the_replica_of_a_dirty_file_is_in_the_other_zone(start):
    cluster = start(are_separate=True, write="back", copies="2")

    def keeping():
        return {node for node in range(4) if total(cluster, "dirty_age_seconds", [node])}

    for node in range(4):
        with open(cluster.volumes[node] / f"new-{node}", "wb", 0) as file:
            file.write(b"dirty")
            os.fsync(file)
            until(lambda: len(keeping()) == 2, "two workers have the file")
            assert {ZONES[holder] for holder in keeping()} == {"a", "b"}
        until(lambda: not keeping(), "it is uploaded")


def test_without_the_setting_the_report_has_the_bytes_that_cross(start):
    cluster = start(are_separate=False)
    read_all(cluster.volumes[0])
    crossed = total(cluster, "across_zones_bytes_total")
    assert crossed == total(cluster, "from_ufs_bytes_total", [1, 3]) > 0

    def reported():
        return json.loads(cluster.run("report", "--json").check())["total"]["bytes_across_zones"]

    until(lambda: reported() == crossed, "the workers have reported")
    assert "cross-zone" in cluster.run("report").check()
