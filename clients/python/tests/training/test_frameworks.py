"""An epoch covers every sample under the loaders that users put around the sampler."""

import random

import jobs
import pytest
import torch
from jobs import names, pytorch_batches, simulate_mount, steps_of
from torch.utils.data import DataLoader

from forebay.torch import DistributedSampler

# The last step is short, and needs padding.
SIZE, BATCH, RANKS, EPOCHS = 205, 8, 2, 2
HOMES = [(f"node-{node}",) for node in random.Random(0).choices(range(RANKS), k=SIZE)]

pytestmark = pytest.mark.timeout(300)


@pytest.fixture(scope="module")
def job():
    with jobs.start(RANKS) as job:
        yield job


def loader_of(rank, shuffle=True, **options):
    simulate_mount(rank, f"node-{rank.number}", HOMES)
    sampler = DistributedSampler(range(SIZE), shuffle=shuffle, paths=names(SIZE), batch_size=BATCH)
    return DataLoader(range(SIZE), BATCH, sampler=sampler, **options)


def check(results, pads_like_pytorch=True):
    """`results[rank][epoch]` is a list of batches."""
    assert [len(epochs) for epochs in results] == [EPOCHS] * RANKS
    for epoch, batches in enumerate(zip(*results, strict=True)):
        steps, expected = steps_of(batches), steps_of(pytorch_batches(SIZE, RANKS, BATCH, epoch))
        assert set().union(*steps) == set(range(SIZE))
        assert steps[:-1] == expected[:-1]
        assert steps[-1] == expected[-1] or not pads_like_pytorch
        is_local = [
            HOMES[index] == (f"node-{rank}",)
            for rank, own in enumerate(batches)
            for batch in own
            for index in batch
        ]
        assert sum(is_local) > 0.8 * len(is_local)


def with_workers(rank, persistent):
    loader = loader_of(
        rank, num_workers=2, persistent_workers=persistent, multiprocessing_context="fork"
    )
    epochs = []
    for epoch in range(EPOCHS):
        loader.sampler.set_epoch(epoch)
        epochs.append([batch.tolist() for batch in loader])
        assert len(epochs[-1]) == len(loader)
    return epochs


@pytest.mark.parametrize("persistent", [False, True])
def test_a_data_loader_with_workers(job, persistent):
    check(job.call(with_workers, persistent))


def with_lightning(rank):
    # Only the ranks import the frameworks, because that takes seconds.
    import lightning

    epochs = [[] for _ in range(EPOCHS)]

    class Model(lightning.LightningModule):
        def __init__(self):
            super().__init__()
            self.weight = torch.nn.Parameter(torch.zeros(1))

        def train_dataloader(self):
            return loader_of(rank)

        def training_step(self, batch):
            epochs[self.current_epoch].append(batch.tolist())
            return (self.weight * batch).mean()

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters(), lr=0.1)

    trainer = lightning.Trainer(accelerator="cpu", devices=RANKS, max_epochs=EPOCHS, logger=False)
    trainer.fit(Model())
    return epochs


def test_the_defaults_of_lightning():
    with jobs.start(RANKS) as job:
        check(job.call(with_lightning))


def prepare(loader, **options):
    import accelerate

    configuration = accelerate.DataLoaderConfiguration(**options)
    accelerator = accelerate.Accelerator(cpu=True, dataloader_config=configuration)
    assert accelerator.num_processes == RANKS
    return accelerator, accelerator.prepare(loader)


def with_accelerate(rank, workers):
    options = {"num_workers": workers, "multiprocessing_context": "fork"} if workers else {}
    _, loader = prepare(loader_of(rank, **options))
    epochs = [[batch.tolist() for batch in loader] for _ in range(EPOCHS)]
    assert len(epochs[0]) == len(loader)
    return epochs


@pytest.mark.parametrize("workers", [0, 2])
def test_the_defaults_of_accelerate(job, workers):
    check(job.call(with_accelerate, workers), pads_like_pytorch=False)


def gathered_by_accelerate(rank, shuffle, options):
    accelerator, loader = prepare(loader_of(rank, shuffle), **options)
    return [index for batch in loader for index in accelerator.gather_for_metrics(batch).tolist()]


@pytest.mark.parametrize("options", [{}, {"split_batches": True}, {"dispatch_batches": True}])
@pytest.mark.parametrize("shuffle", [False, True])
def test_accelerate_gathers_each_sample_once(job, shuffle, options):
    gathered = job.call(gathered_by_accelerate, shuffle, options)[0]
    assert (sorted(gathered) if shuffle else gathered) == list(range(SIZE))


def skipped_by_accelerate(rank):
    accelerator, loader = prepare(loader_of(rank))
    jobs.await_hints()
    rank.hinted.clear()
    batches = [batch.tolist() for batch in accelerator.skip_first_batches(loader, 5)]
    jobs.await_hints()
    return batches, rank.hinted


def test_accelerate_skips_the_finished_steps_without_hints(job):
    expected = steps_of(pytorch_batches(SIZE, RANKS, BATCH))
    batches, hinted = zip(*job.call(skipped_by_accelerate), strict=True)
    assert steps_of(batches)[:-1] == expected[5:-1]
    for own, paths in zip(batches, hinted, strict=True):
        # The first batch is drawn with the skipped ones, and the last may be padded.
        later = [f"/data/{index}" for batch in own[1:] for index in batch]
        assert paths == later[: len(paths)]
        assert len(paths) > len(later) - BATCH
