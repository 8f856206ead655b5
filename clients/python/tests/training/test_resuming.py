"""A `StatefulDataLoader` resumes with hints as it does without, and skipped samples get none."""

import itertools
import pickle

import pytest
import torch
from jobs import await_hints
from torch.utils import data
from torchdata.stateful_dataloader import StatefulDataLoader
from torchdata.stateful_dataloader.sampler import (
    BatchSampler,
    RandomSampler,
    StatefulDistributedSampler,
)

from forebay import PrefetchSampler, hints
from forebay.torch import DistributedSampler

SAMPLES = range(100)
PATHS = [f"/files/{index}" for index in SAMPLES]
BATCH_SIZE = 10


class Rotating:
    """Has a state that starts the next epoch when one ends."""

    def __init__(self, first):
        self.state = {"first": first, "count": 0}

    def __iter__(self):
        while self.state["count"] < len(SAMPLES):
            self.state["count"] += 1
            yield (self.state["first"] + self.state["count"]) % len(SAMPLES)
        self.state.update(first=self.state["first"] + 1, count=0)

    def state_dict(self):
        return dict(self.state)

    def load_state_dict(self, state):
        self.state = state


def shuffled(seed):
    return RandomSampler(SAMPLES, generator=torch.Generator().manual_seed(seed))


# Each gets another seed after a restart, so that only its state can restore the order.
SAMPLERS = {
    "state in the iterator": shuffled,
    "state in the sampler": lambda _: StatefulDistributedSampler(SAMPLES, 1, 0),
    "state that wraps around": Rotating,
    "batches": lambda seed: BatchSampler(shuffled(seed), BATCH_SIZE, drop_last=False),
    "no state": lambda _: SAMPLES,
}


def train(kind, wrap, steps, workers):
    """Restarts after each number of steps, and then runs two more epochs. Returns all batches."""
    state, seen = None, []
    for seed, count in enumerate([*steps, None]):
        sampler = wrap(SAMPLERS[kind](seed))
        options = {"sampler": sampler, "batch_size": BATCH_SIZE}
        if kind == "batches":
            options = {"batch_sampler": sampler}
        loader = StatefulDataLoader(SAMPLES, num_workers=workers, **options)
        if state:
            loader.load_state_dict(pickle.loads(state))
        batches = [*loader, *loader] if count is None else itertools.islice(loader, count)
        seen += [batch.tolist() for batch in batches]
        state = pickle.dumps(loader.state_dict())
    return seen


# An epoch has 10 steps. After 8, the wrapped sampler has ended, and after 11 the loader has.
@pytest.mark.parametrize("steps", [[0], [5], [8], [10], [11], [2, 3]], ids=str)
@pytest.mark.parametrize("workers", [0, 1])
@pytest.mark.parametrize("kind", SAMPLERS)
def test_a_resumed_loader_yields_the_same_batches(monkeypatch, kind, workers, steps):
    monkeypatch.setattr(hints, "ahead", lambda paths, **_: len(paths))
    expected = train(kind, lambda sampler: sampler, steps, workers)
    hinted = train(kind, lambda sampler: PrefetchSampler(sampler, PATHS, 32), steps, workers)
    assert hinted == expected


def loader_of(kind, workers):
    plain = data.DistributedSampler(SAMPLES, 1, 0)
    if kind == "batches":
        batches = PrefetchSampler(data.BatchSampler(plain, BATCH_SIZE, drop_last=False), PATHS)
        return StatefulDataLoader(SAMPLES, batch_sampler=batches, num_workers=workers)
    sampler = {
        "plain": plain,
        "indices": PrefetchSampler(plain, PATHS),
        "distributed": DistributedSampler(SAMPLES, 1, 0, paths=PATHS, batch_size=BATCH_SIZE),
    }[kind]
    return StatefulDataLoader(SAMPLES, BATCH_SIZE, sampler=sampler, num_workers=workers)


@pytest.mark.parametrize("workers", [0, 1])
@pytest.mark.parametrize(
    ("saved_by", "kind", "first_hint"),
    [
        ("indices", "indices", 70),
        ("distributed", "distributed", 70),
        ("plain", "distributed", 70),
        # The loader draws its first batch in the call that skips.
        ("batches", "batches", 80),
    ],
)
def test_skipped_samples_get_no_hints(monkeypatch, saved_by, kind, first_hint, workers):
    hinted = []
    monkeypatch.setattr(hints, "ahead", lambda paths, **_: hinted.extend(paths) or len(paths))
    order = list(data.DistributedSampler(SAMPLES, 1, 0))
    stopped = loader_of(saved_by, workers)
    assert len(list(itertools.islice(stopped, 7))) == 7
    loader = loader_of(kind, workers)
    loader.load_state_dict(stopped.state_dict())
    for first_read, first_hinted in (70, first_hint), (0, 0):
        await_hints()
        hinted.clear()
        assert [index for batch in loader for index in batch.tolist()] == order[first_read:]
        await_hints()
        assert hinted == [PATHS[index] for index in order[first_hinted:]]
