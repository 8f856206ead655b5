"""`forebay://CLAIM/path` for fsspec, and hints about the files that are read next."""

from .claim import NotMountedError
from .filesystem import ForebayFileSystem
from .hints import ahead
from .sampler import PrefetchSampler

__all__ = ["ForebayFileSystem", "NotMountedError", "PrefetchSampler", "ahead"]
