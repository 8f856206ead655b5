"""A model hub and its CDN for tests. Prints the hub's URL and serves until stdin closes.

repository.py describes the layout of ROOT. Tests control the hub with GET requests:

    /control/stats             lists the counters as NAME NUMBER
    /control/expire            expires all signed URLs issued so far
    /control/limit?seconds=N   answers hub requests with 429 for N seconds
    /control/cut               closes the connection halfway through the next CDN body
"""

import argparse
import contextlib
import json
import math
import re
import secrets
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from urllib.parse import parse_qs, quote, unquote, urlencode

from repository import HubError, Repository, child, describe, walk

COUNTERS = ("bytes", "api", "resolves", "cdn", "leaked", "limited", "expired")
CHUNK_SIZE = 1 << 20
URL_LIFETIME_SECONDS = 3600
REPO = "(?P<repo>[^/]+/[^/]+)"
KIND = "(?P<kind>models|datasets)"
LOCATION = "(?P<revision>[^/]+)(?:/(?P<path>.*))?"
ROUTES = (
    f"/api/(?P<action>resolve-cache)/{KIND}/{REPO}/{LOCATION}",
    f"/api/{KIND}/{REPO}/(?P<action>revision|tree|paths-info)/{LOCATION}",
    f"/api/{KIND}/{REPO}(?:/(?P<action>auth-check))?",
    f"/(?:(?P<kind>datasets)/)?{REPO}/(?P<action>resolve)/{LOCATION}",
)


class State:
    def __init__(self, root: Path, page_size: int) -> None:
        self.root = root
        self.page_size = page_size
        self.cdn_url = ""
        self.lock = threading.Lock()
        self.counters = dict.fromkeys(COUNTERS, 0)
        self.signed_urls: dict[str, tuple[Path, str, str | None]] = {}
        self.limited_until = 0.0
        self.cut_next = False

    def count(self, name: str, amount: int = 1) -> None:
        with self.lock:
            self.counters[name] += amount

    def sign(self, file: Path, etag: str, only_range: str | None) -> str:
        expires = int(time.time()) + URL_LIFETIME_SECONDS
        # The escapes catch a client that re-encodes the URL.
        target = f"/blobs/{etag}?Expires={expires}&Signature={secrets.token_hex()}%2F~%3D"
        self.signed_urls[target] = (file, etag, only_range)
        return self.cdn_url + target

    def take_cut(self) -> bool:
        with self.lock:
            cut, self.cut_next = self.cut_next, False
        return cut


class Server(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 4096

    def __init__(self, host: str, handler: type[Handler], state: State) -> None:
        super().__init__((host, 0), handler)
        self.state = state
        self.url = f"http://{host}:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Server

    def log_message(self, format: str, *args: object) -> None:
        pass

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        self.state = self.server.state
        self.reply_headers: dict[str, object] = {}
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.route, _, query = self.path.partition("?")
        self.query = {name: values[-1] for name, values in parse_qs(query).items()}
        try:
            self.serve()
        except HubError as error:
            self.reply_headers["X-Error-Message"] = error.message
            if error.code:
                self.reply_headers["X-Error-Code"] = error.code
            self.send_json({"error": error.message}, error.status)

    do_HEAD = do_POST = do_GET

    def serve(self) -> None:
        raise NotImplementedError

    def send_head(self, status: int, length: int) -> None:
        self.send_response(status)
        for name, value in (self.reply_headers | {"Content-Length": length}).items():
            self.send_header(name, str(value))
        self.end_headers()

    def send_text(self, text: str, status: int = 200) -> None:
        self.send_head(status, len(text.encode()))
        if self.command != "HEAD":
            self.wfile.write(text.encode())

    def send_json(self, value: object, status: int = 200) -> None:
        self.reply_headers["Content-Type"] = "application/json"
        self.send_text(json.dumps(value), status)

    def redirect(self, status: int, location: str) -> None:
        self.reply_headers["Location"] = location
        self.send_text(f"see {location}", status)

    def send_file(self, file: Path, etag: str, may_cut: bool = False) -> None:
        size = file.stat().st_size
        start, end = 0, size
        self.reply_headers |= {"ETag": f'"{etag}"', "Accept-Ranges": "bytes"}
        span = re.fullmatch(r"bytes=(?:(\d+)-(\d*)|-(\d+))", self.headers.get("Range", ""))
        if span:
            first, last, suffix = span.groups()
            start = max(0, size - int(suffix)) if suffix else int(first)
            end = min(size, int(last) + 1) if last else size
            if start >= end:
                self.reply_headers["Content-Range"] = f"bytes */{size}"
                raise HubError(416, "the range is outside the file")
            self.reply_headers["Content-Range"] = f"bytes {start}-{end - 1}/{size}"
        self.send_head(206 if span else 200, end - start)
        if self.command == "HEAD":
            return
        if may_cut and self.state.take_cut():
            end = (start + end) // 2
            self.close_connection = True
        with file.open("rb") as stream:
            for offset in range(start, end, CHUNK_SIZE):
                length = min(CHUNK_SIZE, end - offset)
                # Count first, so the counter never lags behind what a client has received.
                self.state.count("bytes", length)
                stream.seek(offset)
                self.connection.sendfile(stream, offset, length)


class Cdn(Handler):
    def serve(self) -> None:
        self.state.count("cdn")
        if "Authorization" in self.headers:
            self.state.count("leaked")
        signed = self.state.signed_urls.get(self.path)
        # A URL that was requested with a range is valid only for that range.
        if signed and signed[2] in (None, self.headers.get("Range")):
            self.send_file(signed[0], signed[1], may_cut=True)
        else:
            self.state.count("expired")
            self.send_text("the signature is invalid or has expired", 403)


class Hub(Handler):
    def serve(self) -> None:
        if self.route.startswith("/control/"):
            return self.control()
        found = next(filter(None, (re.fullmatch(route, self.route) for route in ROUTES)), None)
        if not found:
            raise HubError(404, "no such route")
        parts = {name: unquote(value) for name, value in found.groupdict().items() if value}
        action, path = parts.get("action", "revision"), parts.get("path", "")
        self.admit(action.startswith("resolve"))
        name = f"{parts.get('kind', 'models')}/{parts['repo']}"
        repo = Repository(child(self.state.root, name), self.headers.get("Authorization"))
        if moved := repo.read("moved"):
            start, end = found.span("repo")
            return self.redirect(307, self.path[:start] + moved + self.path[end:])
        repo.check_visible()
        if action not in ("revision", "tree"):
            repo.check_gate()
        if action == "auth-check":
            return self.send_text("OK")
        tree = repo.tree(parts.get("revision", "main"))
        if action == "revision":
            self.revision(parts["repo"], repo, tree)
        elif action == "tree":
            self.list_tree(tree, path, repo.denies("gated"))
        elif action == "paths-info":
            files = [child(tree, each) for each in parse_qs(self.body.decode()).get("paths", [])]
            self.send_json([describe(tree, file) for file in files if file.exists()])
        else:
            self.resolve(name, tree, path, action == "resolve-cache")

    def control(self) -> None:
        match self.route.removeprefix("/control/"):
            case "stats":
                pass
            case "expire":
                self.state.signed_urls.clear()
            case "limit":
                self.state.limited_until = time.monotonic() + float(self.query["seconds"])
            case "cut":
                self.state.cut_next = True
            case _:
                raise HubError(404, "no such control")
        self.send_text("".join(f"{name} {value}\n" for name, value in self.state.counters.items()))

    def admit(self, is_resolve: bool) -> None:
        self.state.count("resolves" if is_resolve else "api")
        wait = math.ceil(self.state.limited_until - time.monotonic())
        if wait > 0:
            self.state.count("limited")
            bucket, quota = ("resolvers", 3000) if is_resolve else ("api", 500)
            self.reply_headers["RateLimit"] = f'"{bucket}";r=0;t={wait}'
            self.reply_headers["RateLimit-Policy"] = f'"fixed window";"{bucket}";q={quota};w=300'
            raise HubError(429, "rate limit exceeded")

    def revision(self, repo_id: str, repo: Repository, tree: Path) -> None:
        files = (file for file in walk(tree, recursive=True) if file.is_file())
        modified = time.gmtime(tree.stat().st_mtime)
        info: dict[str, object] = {
            "sha": tree.name,
            "lastModified": time.strftime("%Y-%m-%dT%H:%M:%S.000Z", modified),
            "private": repo.read("private") is not None,
            "gated": repo.read("gated") is not None and "manual",
            "siblings": [{"rfilename": str(file.relative_to(tree))} for file in files],
        }
        query = parse_qs(self.path.partition("?")[2])
        fields = query.get("expand") or query.get("expand[]") or list(info)
        self.send_json({"id": repo_id} | {name: info[name] for name in fields if name in info})

    def list_tree(self, tree: Path, path: str, masked: bool) -> None:
        directory = child(tree, path)
        if not directory.is_dir():
            raise HubError(404, "no such directory", "EntryNotFound")
        recursive = self.query.get("recursive", "").lower() in ("true", "1")
        files = sorted(walk(directory, recursive), key=Path.is_file)
        start = int(self.query.get("cursor", 0))
        end = start + self.state.page_size
        if end < len(files):
            query = urlencode(self.query | {"cursor": str(end)})
            host = self.headers["Host"]
            self.reply_headers["Link"] = f'<http://{host}{self.route}?{query}>; rel="next"'
        self.send_json([describe(tree, file, masked) for file in files[start:end]])

    def resolve(self, name: str, tree: Path, path: str, redirected: bool) -> None:
        self.reply_headers["X-Repo-Commit"] = tree.name
        file = child(tree, path)
        if not file.is_file():
            raise HubError(404, "no such file", "EntryNotFound")
        entry = describe(tree, file)
        if lfs := entry.get("lfs"):
            self.reply_headers |= {"X-Linked-Etag": f'"{lfs["oid"]}"', "X-Linked-Size": lfs["size"]}
            self.redirect(302, self.state.sign(file, entry["xetHash"], self.headers.get("Range")))
        elif redirected:
            self.send_file(file, entry["oid"])
        else:
            location = f"/api/resolve-cache/{name}/{tree.name}/{quote(path, safe='')}"
            self.redirect(307, f"{location}?etag=%22{entry['oid']}%22")


def main() -> None:
    parser = argparse.ArgumentParser(description="Serve a model hub for tests.")
    parser.add_argument("root", type=Path, help="directory that contains models/ and datasets/")
    parser.add_argument("--listen", default="127.0.0.1", help="hub address (%(default)s)")
    parser.add_argument("--cdn", default="127.0.0.2", help="CDN address (%(default)s)")
    parser.add_argument("--page", type=int, default=1000, help="entries per page (%(default)s)")
    options = parser.parse_args()
    state = State(options.root, options.page)
    state.cdn_url = Server(options.cdn, Cdn, state).url
    print(Server(options.listen, Hub, state).url, flush=True)
    sys.stdin.buffer.read()


if __name__ == "__main__":
    main()
