"""`forebay.torch.deal_shards`, on real ranks with simulated mounts."""

import random
from collections import Counter

import jobs
import pytest
from jobs import names, simulate_mount

from forebay.torch import deal_shards

RANKS = 3
NODES = [f"node-{number}" for number in range(RANKS)]


@pytest.fixture(scope="module")
def job():
    with jobs.start(RANKS) as job:
        yield job


def deal(rank, nodes, homes_of, options):
    simulate_mount(rank, nodes[rank.number], homes_of)
    paths = [f"/mount-{rank.number}/{index}" for index in range(len(homes_of))]
    return [paths.index(path) for path in deal_shards(paths, **options)]


def test_each_shard_goes_to_one_rank_and_each_rank_gets_as_many(job):
    for seed in range(100):
        draw = random.Random(seed)
        size = draw.randint(RANKS, 40)
        nodes = draw.choices([*NODES, None], k=RANKS)
        homes_of = [tuple(draw.sample(NODES, draw.randint(0, 2))) for _ in range(size)]
        options = {"seed": seed, "epoch": draw.randrange(9), "drop_last": draw.random() < 0.5}
        shares = job.call(deal, nodes, homes_of, options)
        extra = 0 if options["drop_last"] else size % RANKS
        counts = [size // RANKS + (rank < extra) for rank in range(RANKS)]
        assert list(map(len, shares)) == counts, seed
        assert len(set().union(*shares)) == sum(counts), seed


def test_a_rank_gets_the_shards_of_its_node_in_another_order_in_each_epoch(job):
    homes_of = [(node,) for node in random.Random(0).choices(NODES, k=60)]
    cached = Counter(node for (node,) in homes_of)
    first, second = (job.call(deal, NODES, homes_of, {"epoch": epoch}) for epoch in range(2))
    for node, shards in zip(NODES * 2, first + second, strict=True):
        assert sum(homes_of[shard] == (node,) for shard in shards) == min(cached[node], 20)
    assert all(one != other for one, other in zip(first, second, strict=True))


def test_drop_last_leaves_out_other_shards_in_each_epoch(job):
    homes_of = [(NODES[0],)] * 8
    epochs = [job.call(deal, NODES, homes_of, {"epoch": n, "drop_last": True}) for n in range(8)]
    assert {shard for shares in epochs for share in shares for shard in share} == set(range(8))


def error_of(rank, paths):
    simulate_mount(rank, NODES[rank.number], [(NODES[0],)] * 9)
    with pytest.raises(ValueError) as error:
        deal_shards(paths[rank.number])
    return str(error.value)


def test_all_ranks_refuse_shards_in_different_orders(job):
    errors = job.call(error_of, [names(9), names(9), names(9)[::-1]])
    assert all("the checksum of the shard names" in error for error in errors)


def test_all_ranks_refuse_fewer_shards_than_ranks(job):
    errors = job.call(error_of, [names(2)] * RANKS)
    assert errors == ["there are 2 shards for 3 ranks: each needs one"] * RANKS


def test_a_single_process_gets_all_shards():
    shards = deal_shards(names(20))
    assert shards != names(20) and sorted(shards) == sorted(names(20))
