"""examples/distributed, without Kubernetes."""

import os
import re
from pathlib import Path
from types import ModuleType
from unittest import mock

import jobs
import pytest
from jobs import pytorch_batches, steps_of
from torch import distributed

PACKAGE = Path(__file__).resolve().parents[2]
EXAMPLE = PACKAGE.parents[1] / "examples/distributed"

pytestmark = pytest.mark.timeout(300)


def test_the_pods_get_every_module_of_the_package():
    listed = re.findall(r"- (src/\S+)", (PACKAGE / "kustomization.yaml").read_text())
    # `forebay.tables` is a program, which the package does not import.
    modules = sorted(path for path in PACKAGE.glob("src/**/*.py") if path.parent.name != "tables")
    assert sorted(PACKAGE / name for name in listed) == modules
    mounted = re.findall(r"mountPath: /packages/([\w/]+)", (EXAMPLE / "job.yaml").read_text())
    assert {PACKAGE / "src" / name for name in mounted} == {module.parent for module in modules}


def train(rank, mounts, steps):
    """Runs the example up to a step. Returns the batches of this rank, and its warnings."""
    example = ModuleType("example")
    exec(compile((EXAMPLE / "ranks.py").read_text(), "ranks.py", "exec"), vars(example))
    seen = []

    class Recorded(example.Sequences):
        def __getitem__(self, index):
            seen.append(index)
            return super().__getitem__(index)

    os.getxattr(mounts[rank.number], "user.forebay.current")
    example.STEPS = steps
    example.Sequences = Recorded
    # The job has its process group already, and the pause only imitates a larger model.
    example.time = mock.Mock(time=lambda: steps)
    with mock.patch.multiple(
        distributed, init_process_group=mock.DEFAULT, destroy_process_group=mock.DEFAULT
    ):
        example.main(mounts[rank.number])
    return [seen[start : start + 16] for start in range(0, len(seen), 16)], rank.warnings


@pytest.mark.parametrize("mode", ["back", "through"])
def test_the_ranks_resume_within_an_epoch_on_each_others_nodes(start_cluster, bed, mode):
    options = {"write": mode, "live": "logs/**", "links": "copy"}
    cluster = start_cluster(bed.directory("store"), nodes=2, **options)
    mounts = [cluster.mounts[0], cluster.mounts[1]]
    steps = []
    for last, places in (3, mounts), (10, mounts[::-1]):
        with jobs.start(2) as job:
            batches, warnings = zip(*job.call(train, places, last), strict=True)
        assert warnings == ([], [])
        steps += steps_of(batches)
    epochs = [steps_of(pytorch_batches(256, 2, 16, epoch)) for epoch in range(2)]
    assert steps == epochs[0] + epochs[1][:2]
    assert (mounts[1] / "result").readlink() == Path("step-010")
