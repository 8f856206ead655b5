"""Jobs and clusters for the tests of `forebay.torch`."""

import os

import pytest
import testbed
from clusters import Cluster


@pytest.fixture
def bed():
    with testbed.testbed() as bed:
        yield bed


@pytest.fixture
def start_cluster(bed):
    """Starts a cluster with a worker and a volume on each of its nodes."""
    if os.geteuid() != 0:
        pytest.skip("`forebay node` needs root")

    def start(store, nodes, **options):
        cluster = Cluster(bed, store, **options)
        for node in range(nodes):
            cluster.start_worker(node)
        for node in range(nodes):
            cluster.mount(node)
        return cluster

    return start
