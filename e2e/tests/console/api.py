import json
from urllib.request import ProxyHandler, build_opener


def fetch(url):
    with build_opener(ProxyHandler({})).open(url, timeout=60) as response:
        return json.load(response)
