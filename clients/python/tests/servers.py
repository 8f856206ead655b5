"""Starts and stops a bucket, and real Forebay mounts and gateways of it."""

import http.client
import json
from contextlib import closing, contextmanager
from urllib.parse import quote, urlencode, urlsplit

import pytest
import testbed

# Once a minute, a master lists one key and asks for the attributes of that object: this one.
FIRST_KEY = "-first"

on_both_paths = pytest.mark.parametrize("access", ["mount", "gateway"])
on_the_gateway = pytest.mark.parametrize("access", ["gateway"])


class Bucket:
    """The bucket `lake` of an S3 server on loopback."""

    def __init__(self, port):
        self.port = port

    def put(self, key, content):
        self._request("PUT", f"/lake/{quote(key)}", content)

    def get(self, key):
        return self._request("GET", f"/lake/{quote(key)}")

    def control(self, **arguments):
        """See e2e/testkit/src/s3/remote.rs."""
        return self._request("POST", f"/__ctl?{urlencode(arguments)}")

    def requests(self, downloads=0):
        """Returns all requests except health checks, once there are that many downloads."""
        requests = json.loads(self._request("GET", f"/__requests?{downloads}"))
        return [request for request in requests if not _is_health_check(request)]

    def downloads(self, at_least=0):
        """Waits for downloads, and returns the sorted keys of all so far."""
        parts = (request.partition("GET /lake/") for request in self.requests(at_least))
        return sorted(key for _, is_download, key in parts if is_download)

    def _request(self, method, target, body=None):
        with closing(http.client.HTTPConnection("127.0.0.1", self.port)) as connection:
            connection.request(method, target, body)
            response = connection.getresponse()
            assert response.status == 200, f"{method} {target}: {response.status}"
            return response.read()


def _is_health_check(request):
    return request == f"HEAD /lake/{FIRST_KEY}" or "max-keys=1" in request.split("&")


@contextmanager
def serve_bucket():
    with testbed.testbed() as bed:
        bucket = Bucket(urlsplit(bed.memory_s3()).port)
        bucket.put(FIRST_KEY, b"")
        yield bucket


def _options(bucket, **others):
    endpoint = f"http://127.0.0.1:{bucket.port}"
    options = {"endpoint": endpoint, "path_style": "true", "sync": "1h", "strict": "off"} | others
    return [f"{key}={value}" for key, value in options.items()]


@contextmanager
def mount(bucket, point, prefix="", **options):
    """Runs `forebay local` with a mount."""
    with testbed.testbed(point.parent) as bed:
        bed.local(point.name, f"s3://lake/{prefix}", *_options(bucket, **options), cache="2GiB")
        yield point


@contextmanager
def gateway(bucket, prefixes, **options):
    """Runs `forebay local` with a gateway. `prefixes` has the prefix of each claim."""
    stores = {claim: f"s3://lake/{prefix}" for claim, prefix in prefixes.items()}
    with testbed.testbed() as bed:
        yield bed.gateway(stores, *_options(bucket, **options), cache="2GiB")


def use(service, monkeypatch):
    """Sets the variables that a pod gets from the gateway's Secret."""
    for name, value in service.variables.items():
        monkeypatch.setenv(name, value)


@contextmanager
def two_nodes(bucket):
    """Runs a master and two workers, each with a writable mount, and yields the mount points."""
    with testbed.testbed() as bed:
        bed.two_nodes("s3://lake", *_options(bucket, write="through"))
        yield bed.claims / "node-0", bed.claims / "node-1"


@contextmanager
def two_gateways(bucket, claim, **settings):
    """Runs a master and two workers, each with a gateway that has these settings."""
    with testbed.testbed() as bed:
        yield bed.two_gateways(claim, "s3://lake", *_options(bucket, write="through"), **settings)
