"""Runs `python -m forebay.tables` as a user does."""

import subprocess
import sys

from testbed import REPOSITORY, Service, Testbed

PACKAGE = {"PYTHONPATH": str(REPOSITORY / "clients/python/src"), "PYTHONDONTWRITEBYTECODE": "1"}


def run(bed: Testbed, *arguments: object, **variables: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "forebay.tables", *map(str, arguments)]
    environment = bed.environment | PACKAGE | variables
    return subprocess.run(command, env=environment, cwd=bed.work, capture_output=True, text=True)


def listed(bed: Testbed, *arguments: object, **variables: str) -> list[str]:
    """Returns the lines of the output of a run that has nothing to complain about."""
    done = run(bed, *arguments, **variables)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    return done.stdout.splitlines()


def refusal(bed: Testbed, *arguments: object, status: int = 1, **variables: str) -> str:
    """Returns the one line that a failed run prints."""
    done = run(bed, *arguments, **variables)
    assert (done.returncode, done.stdout) == (status, ""), done.stderr
    assert len(done.stderr.splitlines()) == 1, done.stderr
    return done.stderr.removeprefix("forebay.tables: ").strip()


def iceberg_properties(service: Service) -> dict[str, str]:
    return {
        "s3.endpoint": service.endpoint,
        "s3.access-key-id": service.key,
        "s3.secret-access-key": service.secret,
        # Without it, PyIceberg would ask Amazon for the region of the bucket.
        "s3.region": "us-east-1",
    }


def flags(options: dict[str, str]) -> list[str]:
    return [f"--option={key}={value}" for key, value in options.items()]


def iceberg_options(service: Service) -> list[str]:
    return flags(iceberg_properties(service))
