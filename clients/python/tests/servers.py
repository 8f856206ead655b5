"""Starts and stops a bucket and real Forebay mounts of it. FOREBAY_BIN names the program."""

import http.client
import json
import os
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from urllib.parse import quote, urlencode

# Once a minute, a master lists one key and asks for the attributes of that object: this one.
FIRST_KEY = "-first"


class Bucket:
    """The bucket `b` of an S3 server on loopback."""

    def __init__(self, port):
        self.port = port

    def put(self, key, content):
        self._request("PUT", f"/b/{quote(key)}", content)

    def get(self, key):
        return self._request("GET", f"/b/{quote(key)}")

    def control(self, **arguments):
        """See e2e/field/s3server.py."""
        return self._request("POST", f"/__ctl?{urlencode(arguments)}")

    def requests(self, downloads=0):
        """Returns all requests except health checks, once there are that many downloads."""
        requests = json.loads(self._request("GET", f"/__requests?{downloads}"))
        return [request for request in requests if not _is_health_check(request)]

    def downloads(self, at_least=0):
        """Waits for downloads, and returns the sorted keys of all so far."""
        parts = (request.partition("GET /b/") for request in self.requests(at_least))
        return sorted(key for _, is_download, key in parts if is_download)

    def _request(self, method, target, body=None):
        with closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection:
            connection.request(method, target, body)
            response = connection.getresponse()
            assert response.status == 200, f"{method} {target}: {response.status}"
            return response.read()


def _is_health_check(request):
    return request == f"HEAD /b/{FIRST_KEY}" or "max-keys=1" in request.split("&")


@contextmanager
def _running(command, **options):
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, **options) as process:
        try:
            yield process
        finally:
            process.terminate()
            try:
                process.wait(30)
            except subprocess.TimeoutExpired:
                process.kill()
                raise


@contextmanager
def serve_bucket():
    with _running([sys.executable, Path(__file__).with_name("store_server.py")]) as server:
        bucket = Bucket(int(server.stdout.readline()))
        bucket.put(FIRST_KEY, b"")
        yield bucket


@contextmanager
def _forebay(arguments, home, point=None):
    """Runs a command, and yields its first line of output, which says that it is ready."""
    # Nothing is inherited, so no proxy, profile or key of the user can lead to another host.
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(home),
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test-secret",
        "AWS_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    try:
        with _running([os.environ["FOREBAY_BIN"], *arguments], env=environment) as process:
            line = process.stdout.readline()
            assert line, f"forebay {arguments[0]} has exited with {process.wait()}"
            yield line
    finally:
        # Only a process that was killed leaves its mount behind.
        if point:
            subprocess.run(["fusermount3", "-uzq", point], check=False)


def _options(bucket, **others):
    endpoint = f"http://127.0.0.1:{bucket.port}"
    options = {"endpoint": endpoint, "path_style": "true", "sync": "1h", **others}
    return [f"--option={key}={value}" for key, value in options.items()]


@contextmanager
def mount(bucket, point, data, prefix="", **options):
    """Runs `forebay local`, with its cache in the directory `data`."""
    point.mkdir(parents=True, exist_ok=True)
    cache = [f"--data-dir={data}", f"--tier=SSD={data}/ssd:2GiB"]
    arguments = ["local", point, f"s3://b/{prefix}", *cache, *_options(bucket, **options)]
    with _forebay(arguments, data, point):
        yield point


@contextmanager
def two_nodes(bucket, directory):
    """Runs a master and two workers, each with a writable mount, and yields the mount points."""
    cluster = ["playground", directory, "s3://b", "--workers=2", "--mounts=0", "--tier-size=1GiB"]
    with ExitStack() as stack:
        arguments = [*cluster, *_options(bucket, write="through")]
        master = json.loads(stack.enter_context(_forebay(arguments, directory)))["processes"][0]
        points = [directory / "one", directory / "two"]
        for node, point in enumerate(points):
            point.mkdir()
            config = point.with_suffix(".toml")
            config.write_text(
                f'mount_point = "{point}"\nmaster = "{master["address"]}"\n'
                f'worker_socket = "{directory}/w{node}.sock"\nwritable = true\n'
            )
            stack.enter_context(_forebay(["fuse", f"--config={config}"], directory, point))
        yield points
