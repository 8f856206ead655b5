"""Recognizes loaders that resume an epoch by drawing indices and discarding them.

They do not notify the sampler, and a loader with workers draws just as fast when it starts. So the
sampler has to look at who is calling. A state of its own would reach only some of these loaders,
and `StatefulDataLoader` would then start the epoch again from a checkpoint without that state.

A loader that is not recognized gets the same indices, and hints for those that it discards.
"""

import inspect
import itertools
from collections.abc import Iterator
from types import FrameType


def skipping_call() -> FrameType | None:
    """Returns the call in which a loader skips, if it is drawing the first index of an epoch.

    That call may also draw the first batch that is read.
    """
    for frame in callers():
        match frame.f_code.co_qualname:
            # torchdata, with a `sampler`.
            case "_BatchSamplerIterator.load_state_dict":
                return frame
            # torchdata, with a `batch_sampler`.
            case "_BaseDataLoaderIter._next_index":
                indices = getattr(frame.f_locals.get("self"), "_sampler_iter", None)
                return frame if isinstance(indices, itertools.islice) else None
            # Accelerate. The frame of this generator lasts for the whole epoch.
            case "SkipBatchSampler.__iter__":
                return frame.f_back
    return None


def callers() -> Iterator[FrameType]:
    """Yields the frames of this thread, innermost first."""
    frame = inspect.currentframe()
    while frame := frame and frame.f_back:
        yield frame
