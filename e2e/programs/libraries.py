"""Writes a hub cache, a TensorBoard log, a Lance table and a Zarr array, or reads them."""

import sys
from pathlib import Path

import lance
import pyarrow
import torch
import zarr
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
from tensorboard.summary import Writer
from transformers import BertConfig, BertModel

COMMIT = "0" * 40
torch.manual_seed(0)
model = BertModel(BertConfig(hidden_size=48, num_hidden_layers=2, intermediate_size=64))


def write() -> None:
    cached = Path("hub/models--team--tiny")
    model.save_pretrained(cached / "blobs")
    snapshot = cached / "snapshots" / COMMIT
    snapshot.mkdir(parents=True)
    for blob in (cached / "blobs").iterdir():
        (snapshot / blob.name).symlink_to(f"../../blobs/{blob.name}")
    log = Writer("logs")
    for step in range(300):
        log.add_scalar("loss", 1 / (1 + step), step)
    log.close()
    for mode in ("create", "append"):
        lance.write_dataset(pyarrow.table({"n": range(100)}), "table.lance", mode=mode)
    zarr.create_array("array.zarr", shape=(20, 20), chunks=(10, 10), dtype="i4")[:] = 7


def read() -> None:
    loaded = BertModel.from_pretrained("team/tiny", revision=COMMIT, cache_dir="hub").state_dict()
    assert all(torch.equal(loaded[name], saved) for name, saved in model.state_dict().items())
    assert len(EventAccumulator("logs", {"tensors": 0}).Reload().Tensors("loss")) == 300
    assert lance.dataset("table.lance").count_rows() == 200
    assert zarr.open_array("array.zarr", mode="r")[:].sum() == 7 * 400


{"write": write, "read": read}[sys.argv[1]]()
