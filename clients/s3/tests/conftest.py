from collections.abc import Iterator

import pytest
from lake import Lake, isolate
from testbed import testbed

isolate()


@pytest.fixture(scope="session")
def minio() -> Iterator[str]:
    with testbed() as bed:
        yield bed.minio()


@pytest.fixture
def lake(minio: str) -> Iterator[Lake]:
    with testbed() as bed:
        yield Lake(bed, minio)
