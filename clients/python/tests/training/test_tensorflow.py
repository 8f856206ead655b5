"""TensorFlow's tf.data, unmodified, on the mount."""

import random

import tensorflow as tf

from forebay import PrefetchSampler

CONTENTS = [random.Random(n).randbytes(20_000) for n in range(200)]


def assert_read_only_once(dataset, expected, store):
    assert list(dataset.as_numpy_iterator()) == expected
    cold = store.requests()
    assert store.downloads()
    assert list(dataset.as_numpy_iterator()) == expected
    assert store.requests() == cold


def test_record_files(cold_claim, store, tmp_path):
    shards = {}
    for shard in range(4):
        with tf.io.TFRecordWriter(str(tmp_path / "shard")) as writer:
            for content in CONTENTS[shard::4]:
                writer.write(content)
        shards[f"train/{shard}.tfrecord"] = (tmp_path / "shard").read_bytes()
    point = cold_claim(shards)
    files = tf.data.Dataset.list_files(f"{point}/train/*.tfrecord", shuffle=False)
    records = files.interleave(tf.data.TFRecordDataset, cycle_length=4, num_parallel_calls=4)
    assert_read_only_once(records, CONTENTS, store)


def test_shuffled_files_with_hints(cold_claim, store):
    point = cold_claim({f"train/{n:03}": content for n, content in enumerate(CONTENTS)})
    paths = [f"{point}/train/{n:03}" for n in range(len(CONTENTS))]
    order = random.Random(1).sample(range(len(paths)), len(paths))
    sampler = PrefetchSampler(order, paths, ahead=64)
    names = tf.data.Dataset.from_generator(
        lambda: (paths[index] for index in sampler), output_signature=tf.TensorSpec((), tf.string)
    )
    files = names.map(tf.io.read_file, num_parallel_calls=4)
    assert_read_only_once(files, [CONTENTS[index] for index in order], store)
