"""Saves weights of several parts beside their destination, renames them, and loads them."""

import os

import numpy
from safetensors.numpy import load_file, save_file

weights = numpy.arange(5 << 20)
save_file({"weights": weights}, "model.tmp")
os.replace("model.tmp", "model.safetensors")
assert (load_file("model.safetensors")["weights"] == weights).all()
# This format goes back to its header at the end.
numpy.savez("model.npz", weights=weights)
assert (numpy.load("model.npz")["weights"] == weights).all()
