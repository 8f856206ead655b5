"""One rank of a small transformer that learns to count: ranks.py DIRECTORY."""

import hashlib
import itertools
import os
import random
import shutil
import sys
import time
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import torch
from forebay.torch import DistributedSampler
from torch import distributed, nn
from torch.distributed import checkpoint
from torch.utils.data import DataLoader

STEPS, KEPT, TOKENS, WIDTH = 24, 2, 256, 128
SAMPLES, BATCH, LENGTH = 256, 16, 32


class Sequences:
    """A dataset with one file for each sample. The ranks create the files that are missing."""

    def __init__(self, directory: Path) -> None:
        self.paths = [directory / f"{index:03}" for index in range(SAMPLES)]
        directory.mkdir(exist_ok=True)
        for path in self.paths[distributed.get_rank() :: distributed.get_world_size()]:
            if not path.exists():
                path.write_bytes(bytes(random.choices(range(TOKENS - 1), k=LENGTH)))
        distributed.barrier()

    def __len__(self) -> int:
        return len(self.paths)

    def __getitem__(self, index: int) -> torch.Tensor:
        return torch.tensor(list(self.paths[index].read_bytes()))


def batches(dataset: Sequences, finished_steps: int) -> Iterator[torch.Tensor]:
    """Each rank gets the samples of a step that its node caches, as far as they divide evenly."""
    sampler = DistributedSampler(dataset, paths=dataset.paths, batch_size=BATCH)
    loader = DataLoader(dataset, batch_size=BATCH, sampler=sampler)
    first, steps = divmod(finished_steps, len(loader))
    sampler.resume(first, steps * BATCH * distributed.get_world_size())
    for epoch in itertools.count(first):
        sampler.set_epoch(epoch)
        yield from loader


def digest(model: nn.Module) -> str:
    weights = nn.utils.parameters_to_vector(model.parameters())
    return hashlib.sha256(weights.detach().numpy()).hexdigest()[:16]


def save(model: nn.Module, unfinished: Path, target: Path) -> None:
    """Each rank writes a shard. The checkpoint is complete under its name, or not there."""
    checkpoint.save(model.state_dict(), checkpoint_id=unfinished)
    if distributed.get_rank() == 0:
        (unfinished / "digest").write_text(digest(model))
        unfinished.rename(target)
        for old in sorted(target.parent.glob("step-*"))[:-KEPT]:
            shutil.rmtree(old)


def resume(model: nn.Module, last: Path) -> None:
    state = model.state_dict()
    checkpoint.load(state, checkpoint_id=last)
    model.load_state_dict(state)
    if digest(model) != (last / "digest").read_text():
        sys.exit(f"{last} has other weights than were saved")


def main(root: Path) -> None:
    distributed.init_process_group("gloo", timeout=timedelta(seconds=60))
    rank = distributed.get_rank()
    done = [int(path.name.removeprefix("step-")) for path in root.glob("step-*")]
    agreed = [max(done, default=0), int(time.time())]
    distributed.broadcast_object_list(agreed)
    last, attempt = agreed
    dataset = Sequences(root / "samples")
    (root / "logs").mkdir(exist_ok=True)
    log = (root / f"logs/{attempt}-{rank}.log").open("a", buffering=1)

    def say(text: str) -> None:
        for output in (sys.stdout, log):
            print(f"rank {rank}: {text}", file=output)

    layer = nn.TransformerEncoderLayer(WIDTH, nhead=4, batch_first=True)
    model = nn.Sequential(nn.Embedding(TOKENS, WIDTH), layer, nn.Linear(WIDTH, TOKENS))
    if last:
        resume(model, root / f"step-{last:03}")
        say(f"resumed step {last} with weights {digest(model)}")
    parallel = nn.parallel.DistributedDataParallel(model)
    optimizer = torch.optim.SGD(model.parameters(), lr=1)
    remaining = itertools.islice(batches(dataset, last), STEPS - last)
    for step, tokens in enumerate(remaining, last + 1):
        loss = nn.functional.cross_entropy(parallel(tokens).transpose(1, 2), tokens + 1)
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        time.sleep(2)  # Stands for a larger model.
        say(f"loss {loss.item():.3f} at step {step} with weights {digest(model)}")
        save(model, root / f"unfinished-{attempt}-{step}", root / f"step-{step:03}")
    if rank == 0:
        for left in root.glob("unfinished-*"):
            shutil.rmtree(left)
        for name in ("result", "result.digest"):
            (root / name).unlink(missing_ok=True)
        (root / "result").symlink_to(f"step-{STEPS:03}")
        os.link(root / "result/digest", root / "result.digest")
        say("finished")
    log.close()
    distributed.destroy_process_group()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
