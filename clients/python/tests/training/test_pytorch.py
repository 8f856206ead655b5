"""PyTorch's DataLoader, unmodified, with `PrefetchSampler` and `forebay://`."""

import hashlib
import random

import fsspec
import pytest
import torch
from servers import on_both_paths
from torch.utils.data import BatchSampler, DataLoader, Dataset, DistributedSampler, RandomSampler

from forebay import PrefetchSampler

FILES = {f"{n % 10}/{n:03}": random.Random(n).randbytes(20_000) for n in range(400)}
URLS = [f"forebay://data/{name}" for name in FILES]
HASHES = [hashlib.sha256(content).hexdigest() for content in FILES.values()]

pytestmark = pytest.mark.filterwarnings("ignore:This DataLoader will create 4 worker")


class Hashes(Dataset):
    def __init__(self):
        # Created in the parent, so workers inherit it with its connection, or unpickle it.
        self.fs = fsspec.filesystem("forebay")
        self.fs.ls("data")

    def __len__(self):
        return len(URLS)

    def __getitem__(self, index):
        return hashlib.sha256(self.fs.cat_file(URLS[index])).hexdigest()


def epoch_of(loader):
    return [digest for batch in loader for digest in batch]


@pytest.mark.parametrize("persistent", [False, True])
@pytest.mark.parametrize("start_method", ["fork", "spawn"])
@on_both_paths
def test_four_workers_read_the_bucket_only_once(cold_claim, store, start_method, persistent):
    cold_claim(FILES)
    dataset = Hashes()
    sampler = PrefetchSampler(DistributedSampler(dataset, num_replicas=1, rank=0), URLS, ahead=64)
    loader = DataLoader(
        dataset,
        batch_size=16,
        sampler=sampler,
        num_workers=4,
        multiprocessing_context=start_method,
        persistent_workers=persistent,
    )
    assert len(loader) == 25
    plain, requests = DistributedSampler(dataset, num_replicas=1, rank=0), []
    for epoch in range(2):
        sampler.set_epoch(epoch)
        plain.set_epoch(epoch)
        assert epoch_of(loader) == [HASHES[index] for index in plain]
        requests.append(store.requests())
    assert store.downloads() == sorted(FILES)
    assert requests[1] == requests[0]


def test_a_batch_sampler_loads_the_files_of_later_batches(cold_claim, store):
    cold_claim(FILES)
    dataset = Hashes()

    def batches():
        shuffled = RandomSampler(dataset, generator=torch.Generator().manual_seed(1))
        return BatchSampler(shuffled, batch_size=16, drop_last=False)

    order = [index for batch in batches() for index in batch]
    epoch = iter(DataLoader(dataset, batch_sampler=PrefetchSampler(batches(), URLS, ahead=64)))
    first = next(epoch)
    assert store.downloads(80) == sorted(list(FILES)[index] for index in order[:80])
    assert epoch_of([first, *epoch]) == [HASHES[index] for index in order]
