"""Random calls get the same answers from the gateway as from MinIO, and leave the same bucket.

S3_SEEDS=17 or S3_SEEDS=100-199 selects other seeds: make test-s3 TEST=random_steps S3_SEEDS=17.
"""

import os

import pytest
from differences import ALLOWED
from lake import KMS
from steps import Steps
from testbed import REPOSITORY
from testbed import testbed as start_testbed
from twins import Twins

STEPS = 120
# The default encryption of the buckets, and the option `sync`. Seeds take them in turn.
SETTINGS = [(None, "1h"), (KMS, "1h"), (None, "always"), ({"SSEAlgorithm": "AES256"}, "1h")]


def seeds():
    first, _, last = (os.environ.get("S3_SEEDS") or "0-5").partition("-")
    return range(int(first), int(last or first) + 1)


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", seeds())
def test_random_steps(minio, seed):
    encryption, sync = SETTINGS[seed % len(SETTINGS)]
    with start_testbed() as bed:
        twins = Twins(bed, minio, encryption, sync)
        steps = Steps(twins, seed)
        try:
            for _ in range(STEPS):
                steps.take_one()
            steps.read_everything()
            twins.compare_buckets()
        finally:
            # pytest shows this only for a failure, which is in the last step.
            print(*twins.steps, f"S3_SEEDS={seed} ({encryption=}, {sync=})", sep="\n")


def test_the_manual_has_each_allowed_difference():
    manual = " ".join((REPOSITORY / "docs/clients/gateway.md").read_text().split())
    assert [phrase for phrase in ALLOWED.values() if phrase not in manual] == []
