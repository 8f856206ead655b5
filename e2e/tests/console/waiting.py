import json
import time
from urllib.request import ProxyHandler, build_opener


def fetch(url):
    with build_opener(ProxyHandler({})).open(url, timeout=60) as response:
        return json.load(response)


def until(holds, what=""):
    end = time.monotonic() + 90
    while not holds():
        assert time.monotonic() < end, f"not within 90 s: {what}"
        time.sleep(0.1)
