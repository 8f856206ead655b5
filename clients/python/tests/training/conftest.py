"""Jobs and clusters for the tests of `forebay.torch`."""

import os

import pytest
import testbed
from cluster import Cluster


@pytest.fixture
def bed():
    with testbed.testbed() as bed:
        yield bed


@pytest.fixture
def start_cluster(bed):
    """Starts a cluster with a worker and a volume on each of its nodes."""
    if os.geteuid() != 0:
        pytest.skip("`forebay node` needs root")

    def start(store, nodes, zones=None, **options):
        mount = {"path": "/", "uri": f"file://{store}", "options": options}
        cluster = Cluster(bed, tls=True, mounts=[mount])
        if zones:
            cluster.set_zones(*zones)
        for _ in range(nodes):
            cluster.add_worker()
        for node in range(nodes):
            cluster.add_volume(node, writable="write" in options)
        return cluster

    return start
