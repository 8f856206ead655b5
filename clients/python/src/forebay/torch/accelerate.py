"""Recognizes the loaders of Hugging Face Accelerate.

They shard whatever a sampler yields, even a `DistributedSampler`, so an epoch on N ranks would
cover one Nth of the samples. They offer no way to opt out, and neither call nor change the sampler
when they wrap it. So the sampler has to look at who is calling.
"""

import sys

from ..skipping import callers

_MODULE = "accelerate.data_loader"
_SHARDING_CLASSES = "BatchSamplerShard", "DataLoaderDispatcher"


def caller_shards() -> bool:
    """Whether the caller expects the batches of all ranks in turn, and picks its own."""
    module = sys.modules.get(_MODULE)
    if module is None:
        return False
    classes = tuple(getattr(module, name) for name in _SHARDING_CLASSES if hasattr(module, name))
    return any(
        frame.f_globals is vars(module) and isinstance(frame.f_locals.get("self"), classes)
        for frame in callers()
    )
