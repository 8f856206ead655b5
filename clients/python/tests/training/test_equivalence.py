"""`forebay.torch.DistributedSampler` beside PyTorch's, on real ranks with simulated mounts."""

import random
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass

import jobs
import numpy as np
import pytest
import torch
from jobs import batches_of, names, pytorch_batches, simulate_mount, steps_of
from torch import distributed, nn
from torch.utils import data

from forebay import homes
from forebay.torch import DistributedSampler, exchange
from forebay.torch.dealer import NO_NODE, Dealer, Table

PROCESSES = 5

pytestmark = pytest.mark.timeout(300)


@dataclass
class Case:
    size: int
    batch_size: int
    epoch: int
    options: dict
    # For each rank.
    nodes: list[str | None]
    zones: list[str]
    # For each zone, the homes of each file.
    homes: dict[str, list[tuple[str, ...]]]


def random_case(seed):
    draw = random.Random(seed)
    ranks = draw.randint(1, PROCESSES)
    batch_size = draw.choice([1, 2, 3, 8, 24])
    step = ranks * batch_size
    # Sizes near a multiple of the step, and below the number of ranks, are the delicate ones.
    size = draw.choice([draw.randrange(8), draw.randrange(400), 3 * step + draw.randint(-2, 2)])
    cluster = [f"node-{number}" for number in range(draw.randint(1, 6))]
    zones = "ab"[: draw.randint(1, 2)]
    copies = draw.choice([[1], [1], [0, 1], [0, 1, 2, 3]])
    return Case(
        size,
        batch_size,
        epoch=draw.randrange(1000),
        options={
            "seed": draw.randrange(2**40),
            "drop_last": draw.random() < 0.5,
            "shuffle": draw.random() < 0.9,
        },
        nodes=[draw.choice([*cluster, None]) for _ in range(ranks)],
        zones=[draw.choice(zones) for _ in range(ranks)],
        homes={
            zone: [
                tuple(draw.sample(cluster, min(draw.choice(copies), len(cluster))))
                for _ in range(size)
            ]
            for zone in zones
        },
    )


def even_case(ranks=PROCESSES, size=403, batch_size=8, **options):
    """Each rank has its own node, and each file one home."""
    nodes = [f"node-{number}" for number in range(ranks)]
    homes_of = [(node,) for node in random.Random(0).choices(nodes, k=size)]
    return Case(size, batch_size, 0, options, nodes, [""] * ranks, {"": homes_of})


def create_groups(rank):
    rank.groups = {size: distributed.new_group(range(size)) for size in range(1, PROCESSES + 1)}


@pytest.fixture(scope="module")
def job():
    with jobs.start(PROCESSES) as job:
        job.call(create_groups)
        yield job


def sampler_of(rank, case):
    zone = case.zones[rank.number]
    simulate_mount(rank, case.nodes[rank.number], case.homes[zone], zone)
    rank.warnings.clear()
    sampler = DistributedSampler(
        range(case.size),
        **case.options,
        paths=names(case.size),
        batch_size=case.batch_size,
        group=rank.groups[len(case.nodes)],
    )
    sampler.set_epoch(case.epoch)
    return sampler


def epoch_of(rank, case, finished=None):
    if rank.number >= len(case.nodes):
        return None
    sampler = sampler_of(rank, case)
    whole = len(list(sampler))
    if finished is not None:
        sampler.resume(case.epoch, finished)
    assert len(sampler) == whole
    return batches_of(sampler, case.batch_size)


def run(job, case, *arguments):
    return job.call(epoch_of, case, *arguments)[: len(case.nodes)]


def plain(case):
    return pytorch_batches(case.size, len(case.nodes), case.batch_size, case.epoch, **case.options)


def test_each_step_has_the_samples_of_pytorch_and_each_rank_as_many(job):
    dealt = 0
    for seed in range(500):
        case = random_case(seed)
        ours, theirs = run(job, case), plain(case)
        assert steps_of(ours) == steps_of(theirs), seed
        for own, other in zip(ours, theirs, strict=True):
            assert list(map(len, own)) == list(map(len, other)), seed
            assert own[-1:] == other[-1:], f"the last step of {seed} is not in the plain order"
        assert case.options["shuffle"] or ours == theirs, seed
        dealt += ours != theirs
    assert dealt > 200, "too few cases leave the plain order to prove anything"


def test_a_node_reads_as_many_of_its_files_as_it_has_places():
    for seed in range(200):
        draw = np.random.default_rng(seed)
        ranks = int(draw.integers(1, 300))
        nodes = draw.integers(0, 40, ranks).astype(np.uint16)
        counts = draw.integers(1, 30, ranks)
        homes_of = draw.choice([NO_NODE, *nodes], (10_000, 1)).astype(np.uint16)
        files = draw.permutation(10_000)[: counts.sum()]
        dealt = Dealer(Table(nodes, homes_of), counts.tolist()).deal(files)
        assert sorted(dealt) == sorted(files), seed
        readers = np.repeat(nodes, counts)
        possible = Counter(readers.tolist()) & Counter(homes_of[files, 0].tolist())
        local = (readers == homes_of[dealt, 0]) & (readers != NO_NODE)
        assert local.sum() == possible.total() - possible[NO_NODE], seed


def test_a_second_home_takes_what_the_first_has_no_place_for():
    table = Table(np.array([1, 2, 3], np.uint16), np.array([[1, 2], [1, 3], [1, 2]], np.uint16))
    assert Dealer(table, [1, 1, 1]).deal(np.arange(3)).tolist() == [0, 2, 1]


def local_share(case, batches):
    reads = [
        case.nodes[rank] in case.homes[case.zones[rank]][index]
        for rank, own in enumerate(batches)
        for batch in own[:-1]
        for index in batch
    ]
    return sum(reads) / len(reads)


def test_each_zone_has_its_own_homes(job):
    case = even_case(ranks=4, size=2000, batch_size=24)
    draw = random.Random(1)
    case.zones = ["a", "a", "b", "b"]
    case.homes = {
        "a": [(node,) for node in draw.choices(case.nodes[:2], k=case.size)],
        "b": [(node,) for node in draw.choices(case.nodes[2:], k=case.size)],
    }
    assert local_share(case, run(job, case)) > 0.9


def test_a_file_without_a_home_in_the_job_goes_to_the_same_node_in_each_epoch(job):
    case = even_case(ranks=2, size=2000, batch_size=50)
    case.homes[""] = [("elsewhere",)] * case.size
    first = {index for batch in run(job, case)[0] for index in batch}
    case.epoch = 1
    second = {index for batch in run(job, case)[0] for index in batch}
    assert len(first & second) > 0.85 * len(first)


def test_a_resume_on_other_ranks_reads_the_rest_of_the_epoch(job):
    for seed in range(100):
        before, after = random_case(seed), random_case(seed + 1000)
        before.options["drop_last"] = False
        after.size, after.epoch, after.options = before.size, before.epoch, before.options
        after.homes = {zone: next(iter(before.homes.values())) for zone in after.homes}
        steps = steps_of(run(job, before))
        done = steps[: random.Random(seed).randint(0, len(steps))]
        finished = len(done) * before.batch_size * len(before.nodes)
        rest = [index for step in steps_of(run(job, after, finished)) for index in step]
        assert set(rest).union(*done) == set(range(before.size)), seed
        assert 0 <= len(rest) - max(before.size - finished, 0) < len(after.nodes), seed


def test_a_resume_shortens_only_its_own_epoch():
    sampler = DistributedSampler(range(50), 1, 0, paths=names(50), batch_size=4)
    sampler.resume(3, 20)
    order = [index for (index,) in pytorch_batches(50, 1, 1, epoch=3)[0]]
    assert list(sampler) == order[20:]
    sampler.set_epoch(4)
    assert sorted(sampler) == list(range(50))


def as_replica(rank, case, replica_of):
    simulate_mount(rank, f"node-{rank.number}", case.homes[""])
    sampler = DistributedSampler(
        range(case.size), 2, replica_of[rank.number], paths=names(case.size), batch_size=8
    )
    return batches_of(sampler, 8)


def test_processes_that_share_a_rank_get_the_same_samples(job):
    case = even_case()
    batches = job.call(as_replica, case, [0, 0, 1, 1, 1])
    assert batches[0] == batches[1] and batches[2] == batches[3] == batches[4]
    theirs = pytorch_batches(case.size, 2, 8)
    assert steps_of(batches[1:3]) == steps_of(theirs) and batches[1:3] != theirs


def iterate_alone(rank, case):
    sampler = sampler_of(rank, case)
    if rank.number != 2:
        return None
    jobs.await_hints()
    rank.hinted.clear()
    indices = list(sampler)
    jobs.await_hints()
    return indices, rank.hinted


def test_a_rank_iterates_without_the_others_and_hints_its_own_files(job):
    indices, hinted = job.call(iterate_alone, even_case())[2]
    assert len(indices) == 81
    assert hinted == [f"/data/{index}" for index in indices]


def with_broken_mounts(rank, case, broken):
    def fail(*arguments):
        raise OSError("the mount is broken")

    sampler = sampler_of(rank, case)
    if rank.number in broken:
        homes.locate = fail
    sampler.refresh()
    return batches_of(sampler, case.batch_size), rank.warnings


def test_a_rank_whose_lookups_fail_still_gets_its_share(job):
    case = even_case()
    batches, _ = zip(*job.call(with_broken_mounts, case, [1]), strict=True)
    assert steps_of(batches) == steps_of(plain(case))
    assert local_share(case, batches) > 0.6


def test_all_ranks_keep_the_plain_order_if_all_lookups_fail(job):
    case = even_case()
    batches, warnings = zip(*job.call(with_broken_mounts, case, range(PROCESSES)), strict=True)
    assert list(batches) == plain(case)
    assert sum("plain order" in text for texts in warnings for text in texts) == 1


def with_a_slow_rank(rank, case):
    with pytest.MonkeyPatch.context() as patch:
        if rank.number == 3:
            patch.setattr(exchange, "LOOKUP_SECONDS", -1)
        return batches_of(sampler_of(rank, case), case.batch_size), rank.warnings


def test_a_lookup_that_runs_out_of_time_loses_no_sample(job):
    case = even_case()
    batches, warnings = zip(*job.call(with_a_slow_rank, case), strict=True)
    assert steps_of(batches) == steps_of(plain(case))
    assert "rank 3 has looked up only 0 of its 81 files" in warnings[3][0]


def with_another_seed(rank, case):
    case.options["seed"] = int(rank.number == 4)
    with pytest.raises(ValueError) as error:
        sampler_of(rank, case)
    return str(error.value)


def test_all_ranks_report_arguments_that_differ(job):
    expected = "seed is 0 on rank 0 and 1 on rank 4: it must be the same on all ranks"
    assert job.call(with_another_seed, even_case()) == [expected] * PROCESSES


def test_without_a_process_group_the_order_is_that_of_pytorch(caplog):
    samplers = [
        DistributedSampler(range(99), 2, n, paths=names(99), batch_size=4) for n in range(2)
    ]
    assert [record.getMessage() for record in caplog.records if "plain" in record.msg] == [
        "ranks read their files in the plain order: there is no process group"
        " (call init_process_group first)"
    ]
    assert [batches_of(sampler, 4) for sampler in samplers] == pytorch_batches(99, 2, 4)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"paths": names(9)}, "9 paths for 10 samples"),
        ({"batch_size": 0}, "batch_size is 0"),
        ({"ahead": 0}, "ahead is 0"),
    ],
)
def test_wrong_arguments_are_refused(arguments, message):
    with pytest.raises(ValueError, match=message):
        DistributedSampler(range(10), 1, 0, **{"paths": names(10), "batch_size": 2, **arguments})


def train(rank, case, order):
    simulate_mount(rank, case.nodes[rank.number], case.homes[""])
    torch.manual_seed(0)
    inputs = torch.randn(case.size, 8, dtype=torch.float64)
    dataset = data.TensorDataset(inputs, inputs.sin().sum(1, keepdim=True), torch.arange(case.size))
    model = nn.Sequential(nn.Linear(8, 16), nn.Tanh(), nn.Linear(16, 1)).double()
    parallel = nn.parallel.DistributedDataParallel(model)
    optimizer = torch.optim.SGD(model.parameters(), lr=0.05, momentum=0.9)
    if order == "forebay":
        sampler = DistributedSampler(dataset, paths=names(case.size), batch_size=case.batch_size)
    else:
        sampler = data.DistributedSampler(dataset, seed=int(order == "another seed"))
    seen = []
    for epoch in range(3):
        sampler.set_epoch(epoch)
        for features, targets, indices in data.DataLoader(dataset, 8, sampler=sampler):
            optimizer.zero_grad()
            nn.functional.mse_loss(parallel(features), targets).backward()
            optimizer.step()
            seen += indices.tolist()
    return nn.utils.parameters_to_vector(model.parameters()).tolist(), seen


def test_a_model_on_two_ranks_ends_with_the_same_weights():
    case = even_case(ranks=2)
    with jobs.start(2) as job:
        ours, our_samples = job.call(train, case, "forebay")[0]
        theirs, their_samples = job.call(train, case, "pytorch")[0]
        reshuffled, _ = job.call(train, case, "another seed")[0]
    assert sorted(our_samples) != sorted(their_samples)
    assert ours == pytest.approx(theirs, abs=1e-9)
    assert reshuffled != pytest.approx(theirs, abs=1e-3)


def test_the_rest_of_the_package_imports_without_pytorch_and_numpy():
    program = """
import importlib, pkgutil, sys
sys.modules.update(torch=None, numpy=None)
import forebay
# Each needs the optional library of its table format.
readers = "forebay.tables.delta", "forebay.tables.hive", "forebay.tables.iceberg"
for module in pkgutil.walk_packages(forebay.__path__, "forebay."):
    if module.name not in ("forebay.torch", *readers):
        print(importlib.import_module(module.name).__name__)
"""
    imported = subprocess.check_output([sys.executable, "-B", "-c", program], text=True).split()
    assert {"forebay.homes", "forebay.sampler", "forebay.gateway.client"} <= set(imported)
