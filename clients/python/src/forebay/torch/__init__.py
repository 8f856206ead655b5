"""Sends each sample of a distributed job to the node that caches it. Needs PyTorch and NumPy."""

from .sampler import DistributedSampler
from .shards import deal_shards

__all__ = ["DistributedSampler", "deal_shards"]
