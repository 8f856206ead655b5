from collections.abc import Iterator

import pytest
from lake import KMS, Lake, client, isolate, new_bucket
from testbed import Service, testbed
from warehouse import Warehouse

isolate()


@pytest.fixture(scope="session")
def minio() -> Iterator[str]:
    with testbed() as bed:
        yield bed.minio(kms=True)


@pytest.fixture
def lake(minio: str) -> Iterator[Lake]:
    with testbed() as bed:
        yield Lake(bed, minio)


@pytest.fixture
def kms_lake(minio: str) -> Iterator[Lake]:
    """Its bucket encrypts with a KMS key by default, so its ETags are no MD5."""
    with testbed() as bed:
        yield Lake(bed, minio, new_bucket(client(Service(minio)), KMS))


@pytest.fixture
def warehouse(minio: str) -> Iterator[Warehouse]:
    with testbed() as bed:
        yield Warehouse(bed, minio)
