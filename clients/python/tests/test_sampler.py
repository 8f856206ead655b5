"""`PrefetchSampler`: what it yields, what it hints, and that its thread ends."""

import itertools
import pickle
import random
import subprocess
import sys
import threading
from types import SimpleNamespace

import pytest

from forebay import PrefetchSampler, hints

PATHS = [f"/files/{index}" for index in range(5000)]


def join_threads():
    for thread in threading.enumerate():
        if thread.name == "forebay-ahead":
            thread.join(30)
            assert not thread.is_alive()


@pytest.fixture
def mount(monkeypatch):
    """Records hints in the place of a mount. It hangs while `answers` is clear."""
    mount = SimpleNamespace(hinted=[], asked=threading.Event(), answers=threading.Event())
    mount.answers.set()

    def ahead(paths, storage_options):
        mount.asked.set()
        mount.answers.wait()
        mount.hinted += [int(path.rpartition("/")[2]) for path in paths]
        return len(paths)

    monkeypatch.setattr(hints, "ahead", ahead)
    yield mount
    mount.answers.set()
    join_threads()


@pytest.mark.parametrize("count", [0, 1, 255, 256, 257, 1000])
@pytest.mark.parametrize("ahead", [1, 7, 256])
def test_every_epoch_yields_and_hints_the_order_of_the_sampler(mount, count, ahead):
    order = random.Random(count).sample(range(count), count)
    sampler = PrefetchSampler(order, PATHS, ahead)
    assert len(sampler) == count
    for _ in range(2):
        assert list(sampler) == order
        join_threads()
    assert mount.hinted == order * 2


def test_hints_stay_ahead_of_an_endless_sampler_within_bounds(mount):
    sampler = PrefetchSampler(itertools.count(), PATHS, ahead=40)
    for index in itertools.islice(sampler, 200):
        join_threads()
        assert index + 30 <= mount.hinted[-1] <= index + 40


def test_batches_are_kept_and_counted_in_files(mount):
    batches = [[], *([*range(start, start + 10)] for start in range(0, 100, 10)), []]
    epoch = iter(PrefetchSampler(batches, PATHS, ahead=20))
    first = [next(epoch), next(epoch)]
    join_threads()
    assert mount.hinted == [*range(30)]
    assert [*first, *epoch] == batches


@pytest.mark.parametrize(("samples", "hints_per_file"), [(1, 1), (8, 8), (16, 0), (100, 0)])
def test_files_with_many_samples_get_no_hints(mount, samples, hints_per_file):
    paths = [path for path in PATHS[:5] for _ in range(samples)]
    order = random.Random(0).sample(range(len(paths)), len(paths))
    assert list(PrefetchSampler(order, paths)) == order
    join_threads()
    assert sorted(mount.hinted) == sorted([*range(5)] * hints_per_file)


def test_a_file_among_shards_is_hinted_before_its_turn(mount):
    paths = [*[PATHS[0]] * 100, PATHS[1], *[PATHS[2]] * 100]
    epoch = iter(PrefetchSampler(itertools.count(), paths, ahead=40))
    assert list(itertools.islice(epoch, 80)) == [*range(80)]
    join_threads()
    assert mount.hinted == [1]


@pytest.mark.parametrize("keys", ["abcdefghij", range(0, 30, 3)])
def test_a_mapping_may_have_any_keys(mount, keys):
    assert list(PrefetchSampler(keys, dict(zip(keys, PATHS, strict=False)))) == [*keys]
    join_threads()
    assert mount.hinted == [*range(10)]


class Shuffled:
    epoch = 0

    def set_epoch(self, epoch):
        self.epoch = epoch

    def __iter__(self):
        return iter(random.Random(self.epoch).sample(range(50), 50))


def test_the_epoch_is_passed_on_also_after_pickling(mount):
    sampler = PrefetchSampler(Shuffled(), PATHS)
    first = list(sampler)
    sampler = pickle.loads(pickle.dumps(sampler))
    sampler.set_epoch(3)
    assert list(sampler) == random.Random(3).sample(range(50), 50) != first
    batches = SimpleNamespace(sampler=Shuffled())
    PrefetchSampler(batches, PATHS).set_epoch(4)
    assert batches.sampler.epoch == 4
    PrefetchSampler(range(3), PATHS).set_epoch(5)


class Counting:
    count = 0

    def __iter__(self):
        while self.count < 50:
            self.count += 1
            yield self.count

    def state_dict(self):
        return {"count": self.count}

    def load_state_dict(self, state):
        self.count = state["count"]


def test_the_state_resumes_after_the_last_index_that_was_yielded(mount):
    assert not hasattr(PrefetchSampler(range(3), PATHS), "state_dict")
    sampler = PrefetchSampler(Counting(), PATHS, ahead=20)
    restored = pickle.loads(pickle.dumps(sampler))
    assert list(itertools.islice(sampler, 7)) == [*range(1, 8)]
    restored.load_state_dict(sampler.state_dict())
    assert list(restored) == [*range(8, 51)]


def test_a_mount_that_hangs_delays_no_index_and_gets_the_latest_hints(mount):
    mount.answers.clear()
    epoch = iter(PrefetchSampler(range(5000), PATHS, ahead=1))
    assert next(epoch) == 0
    mount.asked.wait()
    assert list(epoch) == [*range(1, 5000)]
    mount.answers.set()
    join_threads()
    assert mount.hinted[-2048:] == [*range(5000 - 2048, 5000)]
    assert len(mount.hinted) <= 2 + 2048


def test_leaving_an_epoch_drops_the_waiting_hints(mount):
    mount.answers.clear()
    for index in PrefetchSampler(range(5000), PATHS, ahead=1):
        mount.asked.wait()
        if index == 100:
            break
    mount.answers.set()
    join_threads()
    assert mount.hinted in ([0], [0, 1])


def test_errors_of_the_program_reach_it(mount):
    with pytest.raises(ZeroDivisionError):
        list(PrefetchSampler((1 // n for n in (1, 0)), PATHS))
    with pytest.raises(IndexError):
        list(PrefetchSampler([5000], PATHS))
    with pytest.raises(TypeError):
        list(PrefetchSampler([0], [("path", "label")]))
    with pytest.raises(TypeError, match="one path"):
        PrefetchSampler([0], "/data")
    for ahead in (0, 1025):
        with pytest.raises(ValueError, match="use 1 to 1024"):
            PrefetchSampler([0], PATHS, ahead)


@pytest.mark.parametrize(
    ("path", "reason"),
    [("/files/0", "is not in a Forebay mount"), ("forebay://missing/0", "is not mounted at")],
)
def test_hints_that_fail_cost_one_warning(caplog, tmp_path, path, reason):
    sampler = PrefetchSampler([0] * 9, [path], ahead=1, storage_options={"root": tmp_path})
    for index in sampler:
        assert index == 0
        join_threads()
    assert [reason in message for message in caplog.messages] == [True]


def test_a_process_exits_while_a_hint_hangs_and_never_imports_torch(tmp_path):
    (tmp_path / "torch.py").write_text("raise SystemExit('torch was imported')")
    program = """
import threading, forebay
forebay.hints.ahead = lambda *_, **__: threading.Event().wait()
epoch = iter(forebay.PrefetchSampler(range(999), [f"file{n}" for n in range(999)]))
print(next(epoch), threading.active_count())
"""
    output = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, timeout=30)
    assert output == b"0 2\n"


def test_a_real_mount_loads_the_files_before_they_are_read(cold_claim, store):
    names = [f"{n:03}" for n in range(100)]
    cold_claim(dict.fromkeys(names, b"1"))
    order = random.Random(1).sample(range(100), 100)
    epoch = iter(PrefetchSampler(order, [f"forebay://data/{name}" for name in names], ahead=40))
    assert next(epoch) == order[0]
    assert store.downloads(40) == sorted(names[n] for n in order[:40])
    join_threads()
