"""The AWS CLI 2, s5cmd and s3cmd, unmodified, on the gateway."""

import os
import random
import subprocess
from urllib.parse import urlsplit

import pytest
from lake import digest

MIB = 1 << 20
# All three clients upload the large file in parts, and the AWS CLI also copies it in parts.
SIZES = {"empty": 0, "d/größe +1.bin": MIB, "d/large": 9 * MIB}
FILES = {name: random.Random(size).randbytes(size) for name, size in SIZES.items()}
HASHES = {name: digest(content) for name, content in FILES.items()}


def run(lake, gateway, *command, **variables):
    """The region is left to the client. A warning fails the test: s3cmd reports retries so."""
    environment = lake.bed.environment | gateway.variables | variables
    del environment["AWS_REGION"]
    result = subprocess.run(command, env=environment, capture_output=True, text=True)
    assert (result.returncode, result.stderr) == (0, ""), result.stderr


def aws(lake, gateway, *arguments):
    run(lake, gateway, "aws", "s3", *arguments, AWS_MAX_ATTEMPTS="1")


def s5cmd(lake, gateway, verb, *arguments):
    options = [f"--endpoint-url={gateway.endpoint}", "--retry-count=0"]
    parts = [] if verb == "rm" else ["--part-size=5"]
    run(lake, gateway, "s5cmd", *options, verb, *parts, *arguments)


def s3cmd(lake, gateway, *arguments):
    host = urlsplit(gateway.endpoint).netloc
    options = [f"--host={host}", f"--host-bucket={host}", "--no-ssl", "--no-mime-magic"]
    run(lake, gateway, "s3cmd", *options, "--multipart-chunk-size-mb=5", *arguments)


def below(program, directory):
    """The arguments that select all objects of a directory."""
    url = f"s3://events/{directory}/"
    return [f"{url}*"] if program is s5cmd else ["--recursive", url]


def stored(lake, directory):
    return {key: digest(lake.get(f"{directory}/{key}")) for key in lake.keys(directory)}


def download(program, lake, gateway, directory):
    target = lake.bed.directory("download")
    verb = "get" if program is s3cmd else "cp"
    program(lake, gateway, verb, *below(program, directory), f"{target}/")
    files = (path for path in target.rglob("*") if path.is_file())
    return {str(path.relative_to(target)): digest(path.read_bytes()) for path in files}


@pytest.fixture
def tree(tmp_path):
    (tmp_path / "d").mkdir()
    for name, content in FILES.items():
        (tmp_path / name).write_bytes(content)
        # Otherwise, a file could look newer than an upload of the same second.
        os.utime(tmp_path / name, (1e9, 1e9))
    return f"{tmp_path}/"


@pytest.mark.parametrize("program", [aws, s5cmd, s3cmd])
def test_a_tree_is_read_from_the_store_only_once(lake, program):
    for name, content in FILES.items():
        lake.put(f"tree/{name}", content)
    gateway = lake.serve()
    assert lake.read_twice(lambda: download(program, lake, gateway, "tree")) == [HASHES] * 2


@pytest.mark.parametrize("program", [aws, s5cmd, s3cmd])
def test_a_tree_is_synchronized_moved_and_removed(lake, tree, program):
    gateway = lake.serve()
    program(lake, gateway, "sync", tree, "s3://events/tree/")
    assert stored(lake, "tree") == HASHES
    start = len(lake.requests())
    program(lake, gateway, "sync", tree, "s3://events/tree/")
    assert [request for request in lake.requests()[start:] if request.startswith("PUT")] == []
    program(lake, gateway, "mv", *below(program, "tree"), "s3://events/moved/")
    assert (stored(lake, "tree"), stored(lake, "moved")) == ({}, HASHES)
    program(lake, gateway, "rm", *below(program, "moved"))
    assert lake.keys("moved") == lake.uploads() == []


def test_aws_moves_objects_in_the_store_with_type_metadata_and_tags(lake):
    details = {"ContentType": "text/csv", "Metadata": {"owner": "me"}, "Tagging": "team=a%20b"}
    for name, content in FILES.items():
        lake.put(f"tree/{name}", content, **details)
    gateway = lake.serve()
    aws(lake, gateway, "mv", *below(aws, "tree"), "s3://events/moved/")
    assert (stored(lake, "tree"), stored(lake, "moved")) == ({}, HASHES)
    for name in FILES:
        head = lake.head(f"moved/{name}")
        assert (head["ContentType"], head["Metadata"].get("owner")) == ("text/csv", "me"), name
        assert lake.tags(f"moved/{name}") == {"team": "a b"}, name
    assert lake.head("moved/d/large")["ETag"].endswith('-2"')
    # Any object or part with content has at least 1 MiB.
    assert 0 < lake.traffic() < MIB / 2


def test_s3cmd_writes_to_a_bucket_with_kms(kms_lake, tree):
    """s3cmd compares the ETag of each object and part with its MD5, unless the answer names KMS."""
    s3cmd(kms_lake, kms_lake.serve(), "put", "--recursive", tree, "s3://events/tree/")
    heads = {name: kms_lake.head(f"tree/{name}") for name in FILES}
    assert {head["ServerSideEncryption"] for head in heads.values()} == {"aws:kms"}
    assert heads["d/large"]["ETag"].endswith('-2"')
    assert stored(kms_lake, "tree") == HASHES
    assert download(s3cmd, kms_lake, kms_lake.serve(), "tree") == HASHES
