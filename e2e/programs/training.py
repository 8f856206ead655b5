"""Saves a PyTorch checkpoint beside its destination after each epoch, renames it, and loads it."""

import os

import torch

model = torch.nn.Linear(2048, 2560)
for epoch in range(3):
    torch.nn.init.normal_(model.weight)
    torch.save({"epoch": epoch, "model": model.state_dict()}, "latest.pt.tmp")
    os.replace("latest.pt.tmp", "latest.pt")
    loaded = torch.load("latest.pt")
    assert loaded["epoch"] == epoch
    assert torch.equal(loaded["model"]["weight"], model.weight)
