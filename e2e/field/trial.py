#!/usr/bin/env python3
"""Tries what users of other systems have reported: trial.py FOREBAY [CASE ...]

Each case mounts a bucket of a small S3 server with `forebay local`, and prints one line: PASS or FAIL, its name, and what
was seen. Needs root. A case takes seconds.
"""

import json, os, re, signal, subprocess, sys, time, urllib.parse as up, urllib.request as ur

HERE = os.path.dirname(os.path.abspath(__file__))
sys.dont_write_bytecode = True
sys.path.insert(0, HERE + "/../../clients/tests")
import daemons
from testbed import testbed

FB = sys.argv[1]
ONLY = set(sys.argv[2:])
CASES = []


def case(f):
    CASES.append(f)
    return f


class Fail(Exception):
    pass


def check(ok, what):
    if not ok:
        raise Fail(what)


SERVE = """
import socket, threading
def pipe(a, z):
    try:
        while d := a.recv(65536): z.sendall(d)
    except OSError: pass
    finally:
        try: z.shutdown(socket.SHUT_WR)
        except OSError: pass
def join(a, z):
    threading.Thread(target=pipe, args=(a, z), daemon=True).start(); pipe(z, a)
"""
LISTEN = """
s = socket.create_server(("127.0.0.1", 0)); print(s.getsockname()[1], flush=True)
while True: threading.Thread(target=serve, args=(s.accept()[0],), daemon=True).start()
"""


class Bed:
    """One S3 server and one mount, taken down at the end."""

    def __init__(self, bed):
        self.bed = bed
        self.t = str(bed.work)
        self.m = self.t + "/m"
        os.mkdir(self.m)
        bed.cleanup.callback(self.unmount)
        self.mounts = 0
        self.p = None
        self.url = bed.memory_s3()
        self.port = up.urlsplit(self.url).port
        self.env = dict(bed.environment, AWS_ACCESS_KEY_ID="ONE", AWS_SECRET_ACCESS_KEY="secretsecret")

    def ctl(self, **k):
        return json.loads(
            ur.urlopen(
                ur.Request(
                    f"{self.url}/__ctl?" + up.urlencode(k, errors="surrogateescape"), method="POST"
                )
            ).read()
        )

    def put(self, key, body):
        if isinstance(body, int):
            return self.ctl(op="put", key=key, size=body)
        ur.urlopen(ur.Request(f"{self.url}/lake/" + up.quote(key), data=body, method="PUT")).read()

    def mount(
        self, uri="s3://lake", *extra, opts=None, env=None, wait=30, must=True, m=None, tier=True, program=(FB,)
    ):
        m = m or self.m
        d = self.t + "/d" + str(self.mounts)
        self.mounts += 1
        o = {"endpoint": self.url, "path_style": "true"} if opts is None else opts
        a = [*program, "local", m, *([uri] if isinstance(uri, str) else uri), "--data-dir", d]
        if tier:
            a += ["--tier", f"SSD={d}/ssd:2GiB"]
        for k, v in o.items():
            a += ["--option", f"{k}={v}"]
        if self.start(a + list(extra), env or self.env, wait):
            return True
        if must:
            raise Fail("does not mount: " + self.said())
        return False

    def start(self, command, env, wait):
        """Whether `forebay local` is ready within `wait` seconds."""
        with open(self.t + "/err", "w") as err:
            try:
                self.p = daemons.start(self.bed.cleanup, command, "ready ", env, errors=err, seconds=wait).process
            except daemons.StartError:
                return False
        return True

    def serve(self, code):
        """Runs `serve(connection)` of `code` for each connection, in a process of its own; returns the port."""
        return self.bed.start([sys.executable, "-c", SERVE + code + LISTEN], r"^\d+").found

    def said(self, n=220):
        return " ".join(open(self.t + "/err").read().split())[-n:]

    def unmount(self):
        for l in open("/proc/mounts").read().splitlines()[::-1]:
            if self.t in l.split()[1]:
                subprocess.run(["umount", "-l", l.split()[1]], stderr=subprocess.DEVNULL)


def sh(c, **k):
    return subprocess.run(
        c, shell=True, capture_output=True, text=True, timeout=k.pop("timeout", 60), **k
    )


@case
def idmap(b):
    """a pod with hostUsers: false"""
    b.put("a/f", 10)
    b.mount()
    r = sh(f"{sys.executable} {HERE}/idmap.py {b.m}")
    check("yes" in r.stdout, (r.stdout + r.stderr).strip()[-120:])


@case
def exec_bit(b):
    """programs in the bucket can be started"""
    b.put("bin/run.sh", b"#!/bin/sh\necho hi\n")
    b.mount()
    r = sh(f"{b.m}/bin/run.sh")
    if "hi" in r.stdout:
        return
    os.mkdir(b.t + "/m2")
    ok = b.mount("s3://lake", "--option", "file_mode=0755", m=b.t + "/m2", must=False)
    check(
        ok and "hi" in sh(f"{b.t}/m2/bin/run.sh").stdout,
        "permission denied, also with the option file_mode=0755",
    )


@case
def old_dirs(b):
    """zip of a directory without markers"""
    b.put("model/a/w.bin", 10)
    b.put("model/b/w.bin", 10)
    b.mount()
    r = sh(
        f"{sys.executable} -c \"import shutil; shutil.make_archive('{b.t}/x','zip','{b.m}/model')\""
    )
    check(r.returncode == 0, r.stderr.strip()[-100:])


PROXY = """
import http.server, socketserver, sys, urllib.request, urllib.parse, http.client
T = int(sys.argv[1])
class H(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def log_message(self, *a): pass
    def do(self):
        u = urllib.parse.urlsplit(self.path); open(sys.argv[2], "a").write(self.path + "\\n")
        c = http.client.HTTPConnection("127.0.0.1", T); n = int(self.headers.get("Content-Length") or 0)
        c.request(self.command, u.path + ("?" + u.query if u.query else ""), self.rfile.read(n), {k: v for k, v in self.headers.items()})
        r = c.getresponse(); d = r.read(); self.send_response(r.status)
        for k, v in r.getheaders():
            if k.lower() not in ("transfer-encoding", "connection"): self.send_header(k, v)
        self.end_headers(); self.command != "HEAD" and self.wfile.write(d)
    do_GET = do_HEAD = do_PUT = do_POST = do
s = http.server.ThreadingHTTPServer(("127.0.0.1", 0), H); print(s.server_address[1], flush=True); s.serve_forever()
"""


@case
def proxy(b):
    """S3 behind HTTP_PROXY"""
    b.put("a/f", 1000)
    open(b.t + "/p.py", "w").write(PROXY)
    port = b.bed.start([sys.executable, b.t + "/p.py", str(b.port), b.t + "/plog"], r"^\d+").found
    e = dict(b.env, HTTP_PROXY=f"http://127.0.0.1:{port}", http_proxy=f"http://127.0.0.1:{port}")
    ok = b.mount(opts={"endpoint": "http://s3.corp.test", "path_style": "true"}, env=e, must=False)
    check(
        ok and len(open(b.m + "/a/f", "rb").read()) == 1000, "not through the proxy: " + b.said(140)
    )


def tls(b, name):
    """Serves the store with a self-signed certificate for `name`, c.pem; returns the port."""
    sh(
        f"cd {b.t} && openssl req -x509 -newkey rsa:2048 -nodes -keyout k.pem -out c.pem -days 30 -subj /CN={name} -addext subjectAltName=DNS:{name}"
    )
    return b.serve(f"""
import socket, ssl
c = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER); c.load_cert_chain("{b.t}/c.pem", "{b.t}/k.pem")
def serve(r):
    join(c.wrap_socket(r, server_side=True), socket.create_connection(("127.0.0.1", {b.port})))
""")


@case
def self_signed(b):
    """MinIO with a self-signed certificate that is trusted by SSL_CERT_FILE"""
    b.put("a/f", 1000)
    port = tls(b, "localhost")
    ok = b.mount(
        opts={"endpoint": f"https://localhost:{port}", "path_style": "true"},
        env=dict(b.env, SSL_CERT_FILE=b.t + "/c.pem"),
        must=False,
    )
    check(ok and len(open(b.m + "/a/f", "rb").read()) == 1000, "refused: " + b.said(160))


@case
def tls_proxy(b):
    """HTTPS through HTTPS_PROXY, with a private certificate by option"""
    b.put("a/f", 1000)
    store = tls(b, "s3.corp.test")
    port = b.serve(f"""
def serve(r):
    head = b""
    while not head.endswith(b"\\r\\n\\r\\n"): head += r.recv(1)
    assert head.startswith(b"CONNECT s3.corp.test:443 "), head
    r.sendall(b"HTTP/1.1 200 OK\\r\\n\\r\\n"); join(r, socket.create_connection(("127.0.0.1", {store})))
""")
    opts = {"endpoint": "https://s3.corp.test", "path_style": "true", "ca_file": b.t + "/c.pem"}
    ok = b.mount(opts=opts, env=dict(b.env, HTTPS_PROXY=f"http://127.0.0.1:{port}"), must=False)
    check(ok and len(open(b.m + "/a/f", "rb").read()) == 1000, "refused: " + b.said(160))


@case
def overlay(b):
    """a writable overlay above the mount"""
    b.put("a/f", 1000)
    b.mount()
    [os.mkdir(f"{b.t}/{x}") for x in ("u", "w", "o")]
    r = sh(
        f"mount -t overlay o -o lowerdir={b.m},upperdir={b.t}/u,workdir={b.t}/w {b.t}/o && touch {b.t}/o/new && cat {b.t}/o/a/f | wc -c"
    )
    sh(f"umount {b.t}/o")
    check("1000" in r.stdout, r.stderr.strip()[-120:])


@case
def new_keys(b):
    """refreshed ~/.aws/credentials"""
    for i in range(9):
        b.put(f"f{i}", 100)
    os.mkdir(b.t + "/.aws")
    w = lambda k: open(b.t + "/.aws/credentials", "w").write(
        f"[default]\naws_access_key_id = {k}\naws_secret_access_key = x\n"
    )
    w("ONE")
    e = {k: v for k, v in b.env.items() if not k.startswith("AWS_A") and not k.startswith("AWS_S")}
    b.ctl(op="set", keys="ONE")
    b.mount(env=e)
    open(b.m + "/f0", "rb").read()
    w("TWO")
    b.ctl(op="set", keys="TWO")
    bad = None
    for i in range(1, 5):
        try:
            open(f"{b.m}/f{i}", "rb").read()
            return
        except OSError as x:
            bad = x
            time.sleep(3)
    raise Fail(f"still {bad} 12 s after the refresh")


@case
def one_path(b):
    """a known path beside 200,000 others, 200 ms for each page"""
    b.ctl(op="many", prefix="flat/", n=200000, size=1000)
    b.ctl(op="set", slowlist=200)
    b.mount()
    b.ctl(op="reset")
    t = time.time()
    open(b.m + "/flat/0123456", "rb").read(1)
    d = time.time() - t
    n = b.ctl(op="stats")["LIST"]
    check(d < 2 and n <= 20, f"{d:.1f} s, {n} LISTs before the first byte")


@case
def cold_find(b):
    """find over 1,000 small directories, 50 ms for each LIST"""
    for i in range(1000):
        b.ctl(op="put", key=f"y/{i//100}/{i//10%10}/{i%10}/f", size=10)
    b.ctl(op="set", slowlist=50)
    b.mount()
    b.ctl(op="reset")
    t = time.time()
    r = sh(f"find {b.m} -type f | wc -l", timeout=200)
    d = time.time() - t
    n = b.ctl(op="stats")["LIST"]
    check(r.stdout.strip() == "1000" and d < 10, f"{d:.0f} s, {n} LISTs (one recursive listing: 1)")


@case
def gcs_slashes(b):
    """gs://: one key with //"""
    b.put("d/ok", 9)
    b.ctl(op="put", key="d//json/x", size=9)
    b.mount("gs://lake", opts={"endpoint": b.url, "anonymous": "true"})
    check(len(open(b.m + "/d/ok", "rb").read()) == 9, "")


@case
def updatedb(b):
    """updatedb crawls the bucket"""
    docs = sh("grep -ril 'updatedb\\|PRUNEFS' README.md docs").stdout
    check(docs, "no document says how to keep updatedb away")


@case
def times(b):
    """one time for one version (listings with milliseconds)"""
    b.put("a/f", 9)
    b.mount("s3://lake", "--option", "sync=always")
    seen = set()
    for _ in range(3):
        seen.add(sh(f"ls -l --full-time {b.m}/a | grep f$ | awk '{{print $6,$7}}'").stdout.strip())
        seen.add(" ".join(sh(f"stat -c %y {b.m}/a/f").stdout.split()[:2]))
    check(len(seen) == 1, f"{len(seen)} times: {sorted(seen)}")


@case
def silent_encoding(b):
    """keys come URL-encoded without EncodingType"""
    b.put("my data/x+y.csv", 9)
    b.ctl(op="set", silent_encoding=1)
    b.mount()
    n = os.listdir(b.m)
    if n != ["my data"]:
        raise Fail(f"names: {n}")
    check(len(open(b.m + "/my data/x+y.csv", "rb").read()) == 9, "")


@case
def container(b):
    """the home directory is on overlayfs, as in every container"""
    b.put("a/f", 10)
    r = sh(
        f"mkdir -p {b.t}/l {b.t}/u {b.t}/w {b.t}/home; mount -t tmpfs t {b.t}/u && mkdir {b.t}/u/u {b.t}/u/w && mount -t overlay o -o lowerdir={b.t}/l,upperdir={b.t}/u/u,workdir={b.t}/u/w {b.t}/home"
    )
    check(r.returncode == 0, "bed: " + r.stderr)
    e = dict(b.env, HOME=b.t + "/home")
    command = [FB, "local", b.m, "s3://lake", "--option", f"endpoint={b.url}", "--option", "path_style=true"]
    check(b.start(command, e, 10), "refused: " + b.said(200))


@case
def without_root(b):
    """a user without privileges mounts, reads, writes and unmounts"""
    b.put("old", b"stored")
    user = "setpriv --reuid 65534 --regid 65534 --clear-groups"
    open(b.t + "/forebay", "w").close()
    os.mkdir(b.t + "/dev")
    for path in (b.t, b.m):
        os.chown(path, 65534, 65534)
    # A mount namespace in which everybody may run the program and open the device, as on a desktop.
    desktop = f"""set -e
        mount --bind {FB} {b.t}/forebay
        mount -t tmpfs dev {b.t}/dev
        mknod -m 666 {b.t}/dev/fuse c 10 229
        mount --bind {b.t}/dev/fuse /dev/fuse
        exec {user} {b.t}/forebay "$@"
    """
    b.mount("s3://lake", "--option", "write=through", program=["unshare", "--mount", "sh", "-c", desktop, "sh"])
    with open(f"/proc/{b.p.pid}/mounts") as mounts:
        check(f" {b.m} " in mounts.read(), "it is not in the mount table")
        r = sh(f"nsenter --mount --target {b.p.pid} {user} cp {b.m}/old {b.m}/new")
        check(r.returncode == 0, r.stderr)
        check(ur.urlopen(b.url + "/lake/new").read() == b"stored", "the bucket has other bytes")
        b.p.terminate()
        check(b.p.wait(30) == 0, b.said())
        mounts.seek(0)
        check(f" {b.m} " not in mounts.read(), "it is still mounted")


@case
def credential_process(b):
    """a profile with credential_process"""
    b.put("a/f", 10)
    os.mkdir(b.t + "/.aws")
    open(b.t + "/c.sh", "w").write(
        '#!/bin/sh\necho \'{"Version":1,"AccessKeyId":"ONE","SecretAccessKey":"x","SessionToken":"t","Expiration":"2099-01-01T00:00:00Z"}\'\n'
    )
    os.chmod(b.t + "/c.sh", 0o755)
    open(b.t + "/.aws/config", "w").write(
        f"[profile dev]\nregion = us-east-1\ncredential_process = {b.t}/c.sh\n"
    )
    e = {k: v for k, v in b.env.items() if not k.startswith("AWS_")}
    e.update(AWS_PROFILE="dev", AWS_EC2_METADATA_DISABLED="true")
    check(b.mount(env=e, must=False), b.said(200))


@case
def requester_pays(b):
    """Requester Pays"""
    b.put("a/f", 10)
    b.ctl(op="set", payer=1)
    check(not b.mount(must=False), "mounted without paying")
    check("requester_pays=true" in b.said(400), "no word of the option: " + b.said(160))
    b.mount("s3://lake", "--option", "requester_pays=true")
    check(len(open(b.m + "/a/f", "rb").read()) == 10, "")


@case
def first_version(b):
    """a store that knows only the first version of ListObjects"""
    b.ctl(op="many", prefix="d/", n=2500, size=10)
    b.put("e/f g", 10)
    b.ctl(op="set", v1=1)
    b.mount()
    n = len(os.listdir(b.m + "/d"))
    check(n == 2500, f"{n} of 2500 names")
    check(len(open(b.m + "/e/f g", "rb").read()) == 10, "")


@case
def rejected_conditions(b):
    """a store that answers every If-Match with 412"""
    b.put("a/f", 1000)
    b.ctl(op="set", nomatch=1)
    b.mount()
    check(len(open(b.m + "/a/f", "rb").read()) == 1000, "")


@case
def terminal(b):
    """closing the terminal leaves no dead mount"""
    b.put("a/f", 10)
    b.mount()
    b.p.send_signal(signal.SIGHUP)
    b.p.wait(10)
    check(b.m not in open("/proc/mounts").read(), "still mounted")


@case
def prefix_only(b):
    """LIST allowed below one prefix only"""
    b.put("team/data/f", 10)
    b.put("other", 1)
    b.ctl(op="set", allow_list="team/data/")
    b.mount("s3://lake/team/data")
    check(os.listdir(b.m) == ["f"], str(os.listdir(b.m)))


@case
def unlisted(b):
    """objects that may be read but not listed"""
    b.put("a/b/f", 10)
    b.put("top", 5)
    b.ctl(op="set", allow_list="nothing/")
    check(not b.mount(must=False) and "listing=false" in b.said(), "no remedy: " + b.said())
    b.mount("s3://lake", "--option", "listing=false", "--option", "sync=1s")
    read = lambda name: len(open(f"{b.m}/{name}", "rb").read())
    check((read("a/b/f"), read("top")) == (10, 5), "wrong size")
    r = sh(f"ls {b.m}; ls {b.m}/a")
    check(r.stderr.count("Permission denied") == 2, r.stderr)
    check(not os.path.isfile(b.m + "/missing"), "a missing object is a file")
    b.put("missing", 7)
    time.sleep(2)
    check(read("missing") == 7, "found late")
    b.ctl(op="put", key="top", size=6)
    time.sleep(2)
    check(read("top") == 6, "a change is not seen")


@case
def other_region(b):
    """the bucket is in another region"""
    b.put("a/f", 10)
    b.ctl(op="set", region="eu-central-1")
    ok = b.mount(must=False)
    check(ok, "not followed: " + b.said(160))


@case
def mmap_forks(b):
    """one file mapped by 8 processes at distant offsets"""
    b.ctl(op="put", key="w.bin", size=256 << 20)
    b.ctl(op="stall", ms=20)
    b.mount()
    b.ctl(op="reset")
    t = time.time()
    r = sh(
        f"""{sys.executable} - <<'E'
import mmap, os
f = open("{b.m}/w.bin", "rb"); m = mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ); n = len(m)//8; ps = []
for k in range(8):
    p = os.fork()
    if p == 0:
        s = 0
        for i in range(k*n, (k+1)*n, 4096): s += m[i]
        os._exit(0)
    ps.append(p)
bad = [p for p in ps if os.waitpid(p, 0)[1]]
print("bad", len(bad))
E""",
        timeout=300,
    )
    d = time.time() - t
    st = b.ctl(op="stats")
    check(
        "bad 0" in r.stdout and st["bytes"] <= 1.1 * (256 << 20),
        f"{r.stdout} {r.stderr[-80:]} {st}",
    )
    print(f"      {d:.1f} s, {st['GET']} GETs, {st['bytes']/(256<<20):.2f} of the bytes")


@case
def root_gone(b):
    """a file:// store whose directory vanishes while it is served must not empty the tree"""
    os.makedirs(b.t + "/disk/u/sub")
    open(b.t + "/disk/u/sub/f", "w").write("x" * 100)
    open(b.t + "/disk/u/g", "w").write("y")
    b.mount(f"file://{b.t}/disk/u", "--option", "sync=1s", opts={})
    sh(f"ls -lR {b.m}")
    os.rename(b.t + "/disk", b.t + "/away")
    time.sleep(3)
    r = sh(f"ls {b.m}/sub; ls {b.m}")
    time.sleep(1)
    r2 = sh(f"ls {b.m}/sub")
    check("f" in r2.stdout.split(), f"names are gone: {r2.stdout!r} {r2.stderr.strip()[-80:]!r}")


@case
def fresh_listing(b):
    """after the sync interval the first look shows the present"""
    b.put("d/old", 10)
    b.mount("s3://lake", "--option", "sync=2s")
    os.listdir(b.m + "/d")
    b.put("d/new", 10)
    time.sleep(5)
    n = sorted(os.listdir(b.m + "/d"))
    check(n == ["new", "old"], f"first ls 5 s after the upload: {n}")


@case
def fresh_content(b):
    """after the sync interval the first read of a replaced object succeeds"""
    b.ctl(op="put", key="d/f", size=5000, seed="v1")
    b.mount("s3://lake", "--option", "sync=2s")
    os.listdir(b.m + "/d")
    b.ctl(op="put", key="d/f", size=500000, seed="v2")
    time.sleep(5)
    try:
        n = len(open(b.m + "/d/f", "rb").read())
    except OSError as e:
        raise Fail(f"first read: {e.strerror}")
    check(n == 500000, f"{n} bytes")


@case
def slow_listing(b):
    """a store that needs longer than request_timeout for each LIST"""
    b.put("d/f", 9)
    b.ctl(op="set", slowlist=2500)
    b.mount("s3://lake", "--option", "request_timeout=1s", "--option", "sync_timeout=1m")
    check(os.listdir(b.m + "/d") == ["f"], "")


@case
def archived_load(b):
    """fs load names archived objects and loads the others"""
    b.put("cold/f", 9)
    b.put("warm/f", 9)
    b.ctl(op="set", archived="cold/")
    b.mount()
    r = sh(f"{FB} fs load {b.m}")
    told = r.stdout + r.stderr
    check("archive" in told and "cold/f" in told and "warm/f" not in told, told[-300:])


@case
def documented_hint(b):
    """the command `fs ahead` of docs/guides/warm-ups.md caches files before they are read"""
    for n in range(300):
        b.ctl(op="put", key=f"d/{n}", size=1000)
    b.mount()
    os.listdir(b.m + "/d")
    b.ctl(op="reset")
    names = "".join(f"d/{n}\n" for n in range(0, 300, 2))
    subprocess.run([FB, "fs", "ahead", b.m], input=names, text=True, check=True)
    for _ in range(100):
        time.sleep(0.1)
        if b.ctl(op="stats")["GET"] >= 150:
            break
    for n in range(0, 300, 2):
        open(f"{b.m}/d/{n}", "rb").read()
    check(b.ctl(op="stats")["GET"] == 150, str(b.ctl(op="stats")))


@case
def requests(b):
    """common operations cost no more requests than docs/operate/costs.md says"""
    for n in range(2500):
        b.ctl(op="put", key=f"long/f{n:05}", size=1000)
        b.ctl(op="put", key=f"listed/f{n:05}", size=1000)
    b.ctl(op="put", key="large", size=64 << 20)
    b.mount("s3://lake", "--option", "sync=5s")
    read = lambda name: len(open(f"{b.m}/{name}", "rb").read())

    def costs(what, act, **most):
        b.ctl(op="reset")
        act()
        time.sleep(0.3)
        seen = b.ctl(op="stats")
        seen = {kind: seen[kind] for kind in ("LIST", "HEAD", "GET")}
        print(f"      {what}: " + ", ".join(f"{n} {kind}" for kind, n in seen.items() if n))
        over = {kind: n for kind, n in seen.items() if n > most.get(kind, 0)}
        check(not over, f"{what}: {seen}, at most {most}")

    costs("open a file of a directory that was never listed", lambda: read("long/f01234"), LIST=3, HEAD=1, GET=1)
    costs("list a directory of 2,500 files", lambda: os.listdir(b.m + "/listed"), LIST=6)
    costs("read a small file", lambda: read("listed/f02000"), GET=1)
    costs("read it again", lambda: read("listed/f02000"))
    costs("open a name that does not exist", lambda: os.path.exists(b.m + "/listed/no"))
    costs("read 64 MiB", lambda: read("large"), HEAD=1, GET=20)
    time.sleep(6)
    costs("read a cached file after the sync interval", lambda: read("listed/f02000"), LIST=1, HEAD=1)
    time.sleep(6)
    costs("list the directory after the sync interval", lambda: os.listdir(b.m + "/listed"), LIST=6)


chosen = [f for f in CASES if not ONLY or f.__name__ in ONLY]
bad = 0
for f in chosen:
    try:
        with testbed(program=FB) as bed:
            f(Bed(bed))
        print(f"PASS  {f.__name__}: {f.__doc__}", flush=True)
    except Fail as e:
        bad += 1
        print(f"FAIL  {f.__name__}: {f.__doc__}: {e}", flush=True)
    except Exception as e:
        bad += 1
        print(f"FAIL  {f.__name__}: {f.__doc__}: {type(e).__name__}: {str(e)[:200]}", flush=True)
print(f"{len(chosen) - bad} passed, {bad} failed")
sys.exit(bool(bad))
