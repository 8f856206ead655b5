"""console.py FOREBAY KEYS ROUTES: the users of the scenario in console.rs.

KUBECONFIG is that of an administrator, KEYS the directory with the keys of the cluster, and ROUTES
the console's methods and paths as JSON.
"""

import base64
import json
import os
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from urllib.parse import urlsplit

OURS, THEIRS, SYSTEM = "console-ml", "console-hr", "forebay-system"
# Their namespace; their Dataset, bucket, file and pod; the size of that file.
SECRETS = [THEIRS, "salaries", "7901232"]
TOKEN = "X-Forebay-Token"
Headers = dict[str, str]


def run(line: str, given: bytes = b"") -> bytes:
    return subprocess.check_output(line.split(), input=given)


def kubectl(line: str) -> str:
    return run(f"kubectl {line}").decode().strip()


def until(what: str, holds: Callable[[], bool]) -> None:
    end = time.monotonic() + 90
    while not holds():
        assert time.monotonic() < end, f"not within 90 s: {what}"
        time.sleep(0.3)


def token(namespace: str, account: str = "forebay-console") -> str:
    return kubectl(f"create token {account} -n {namespace} --audience=forebay-console")


def aged(jwt: str, seconds: int, keys: str) -> str:
    """The token as the API server would have issued it that long ago."""

    def encode(data: bytes) -> str:
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    head, body, _ = jwt.split(".")
    claims = json.loads(base64.urlsafe_b64decode(f"{body}=="))
    claims |= {name: claims[name] - seconds for name in ("iat", "nbf", "exp")}
    text = f"{head}.{encode(json.dumps(claims).encode())}"
    # ES256 has the two numbers of the signature side by side, and not in DER.
    signature = run(f"openssl dgst -sha256 -sign {keys}/sa.key", text.encode())
    lines = run("openssl asn1parse -inform DER", signature).decode().splitlines()[1:]
    numbers = "".join(line.rpartition(":")[2].zfill(64) for line in lines)
    return f"{text}.{encode(bytes.fromhex(numbers))}"


def ask(host: str, method: str, target: str, headers: Headers) -> tuple[int, str]:
    # Like the proxy of the API server, which does not know the operator's authority.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with closing(HTTPSConnection(host, 7304, timeout=60, context=context)) as connection:
        connection.request(method, target, headers=headers | {"X-Forebay-Action": "1"})
        response = connection.getresponse()
        return response.status, response.read().decode()


def make_users(keys: str) -> None:
    """Writes a kubeconfig for each: ada has a certificate, and the others have tokens."""
    key = run("openssl genrsa 2048")
    Path("ada.key").write_bytes(key)
    signer = f"-CA {keys}/ca.crt -CAkey {keys}/ca.key"
    run(f"openssl req -x509 -key ada.key -subj /CN=ada {signer} -out ada.crt")
    kubectl(f"create rolebinding ada -n {OURS} --clusterrole=edit --user=ada")
    users = {"ada": {"client-certificate": "ada.crt", "client-key": "ada.key"}}
    for role in "edit", "view":
        kubectl(f"create serviceaccount {role} -n {OURS}")
        subject = f"--serviceaccount={OURS}:{role}"
        kubectl(f"create rolebinding {role} -n {OURS} --clusterrole={role} {subject}")
        users[role] = {"token": kubectl(f"create token {role} -n {OURS}")}
    config = json.loads(kubectl("config view --minify --flatten -o=json"))
    config["contexts"][0]["context"]["namespace"] = OURS
    for name, user in users.items():
        config["users"][0]["user"] = user
        Path(name).write_text(json.dumps(config))


def check_plugin() -> None:
    for user in "ada", "edit":
        for line, expected in [
            ("load images", ""),
            ("sync images/dir", ""),
            ("find --name *.csv", f"{OURS}/images/images.csv"),
            ("explain images/big", "complete"),
            (f"explain {OURS}/images/big", "complete"),
            ("explain pod/images-reader", "the node has a worker"),
            ("top", f"{OURS}/images"),
            ("usage --since 30d --csv", "images"),
            ("free images/dir", ""),
        ]:
            text = kubectl(f"forebay {line} --kubeconfig={user}")
            assert expected in text and not any(it in text for it in SECRETS), f"{line}: {text}"
    for who in ["--kubeconfig=view"], ["--kubeconfig=ada", "-n", THEIRS]:
        refused = subprocess.run(
            ["kubectl", "forebay", "find", *who], capture_output=True, text=True
        )
        assert refused.returncode and not refused.stdout and "role 'edit'" in refused.stderr, (
            refused
        )
    audit = kubectl(f"logs -n {SYSTEM} -lapp.kubernetes.io/component=operator --tail=-1")
    assert f"system:serviceaccount:{OURS}:forebay-console JTI=" in audit, "no action was logged"


def check_prices() -> None:
    """At a dollar for each GET and HEAD, the money is their number."""
    price = {"uri": "s3://", "millionGets": "1000000", "millionLists": "0", "egressPerGiB": "0"}
    patch = json.dumps({"spec": {"prices": [price]}}, separators=(",", ":"))
    kubectl(f"patch cachecluster console --type=merge -p {patch}")

    def applies() -> bool:
        total = json.loads(kubectl("forebay usage --json --kubeconfig=ada"))["total"]
        requests: int = total["traffic"]["gets"] + total["traffic"]["heads"]
        return 0 < round(float(total["spent_dollars"])) == requests

    until("the prices apply", applies)


def check_closed_pipe() -> None:
    with tempfile.TemporaryDirectory() as temporary:
        line = f"TMPDIR={temporary} kubectl forebay top --count=9 --kubeconfig=ada | head -1"
        ended = subprocess.run(["sh", "-c", line], capture_output=True)
        assert ended.stdout and not ended.stderr, ended
        assert not os.listdir(temporary), "the socket of kubectl proxy is left"


def check_ui() -> None:
    command = ["kubectl", "forebay", "ui", "--kubeconfig=ada"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as ui:
        try:
            url = urlsplit(ui.stdout.readline().strip() if ui.stdout else "")
            with closing(HTTPConnection(url.netloc, timeout=60)) as connection:
                connection.request("GET", url.path)
                page = connection.getresponse().read().decode()
        finally:
            ui.terminate()
    # The proxy of the API server rewrites links, but only absolute ones.
    assert f'href="dataset?path=/{OURS}/images"' in page, page


def check_routes(host: str, keys: str, routes: list[list[str]]) -> int:
    """Returns the number of requests that had to learn nothing."""
    theirs, whole = token(THEIRS), {TOKEN: token("default")}
    bearers = [
        {"Authorization": f"Bearer {kubectl(f'create token {role} -n {OURS}')}"}
        for role in ("edit", "view")
    ]
    neighbours = [{TOKEN: token(OURS)}, *bearers]
    strangers = [{}, {TOKEN: aged(theirs, 7200, keys)}, {TOKEN: token(THEIRS, "default")}]
    strangers.append({TOKEN: kubectl(f"create token forebay-console -n {THEIRS}")})
    dataset, count = f"/{THEIRS}/salaries", 0
    for owner in {TOKEN: aged(theirs, 1, keys)}, whole:
        text = "".join(
            ask(host, "GET", f"{api}/files?path={dataset}", owner)[1] for api in ("", "/api/v1")
        )
        assert all(it in text for it in SECRETS), text
    for neighbour in neighbours[:2]:
        overview = json.loads(ask(host, "GET", "/api/v1/overview", neighbour)[1])
        [own] = overview["datasets"]["rows"]
        assert (overview["cached_bytes"], overview["capacity_bytes"]) == (own["cached_bytes"], None)

    for method, route in routes:
        cases = [(who, f"path={dataset}", 401) for who in strangers]
        for who in neighbours:
            cases += [
                (who, f"path={path}", 404)
                for path in (dataset, f"{dataset}/salaries.csv", f"/{THEIRS}")
            ]
            cases += [(who, f"path=images/../..{dataset}", 400), (who, "", 0)]
        for who, query, expected in cases:
            status, text = ask(host, method, f"{route}?{query}", who)
            assert status == expected or (not expected and status < 500), (
                f"{route}?{query}: {status} {text}"
            )
            assert not any(it in text for it in SECRETS), f"{route}?{query} leaks: {text}"
        count += len(cases)
    assert (
        ask(host, "GET", f"/api/v1/explain?pod={THEIRS}/salaries-reader", neighbours[0])[0] == 404
    )
    return count


def operators() -> list[str]:
    selector = "-lapp.kubernetes.io/component=operator"
    return kubectl(
        f"get pods -n {SYSTEM} {selector} -o=jsonpath={{.items[*].status.podIP}}"
    ).split()


def check_standby() -> None:
    deployment, before = f"-n {SYSTEM} deployment/forebay-operator", len(operators())
    kubectl(f"scale {deployment} --replicas=2")
    until("a second operator starts", lambda: len(operators()) == 2)
    kubectl(f"rollout status {deployment} --timeout=90s")
    for host in operators():
        assert "images" in ask(host, "GET", "/datasets", {TOKEN: token(OURS)})[1]
    kubectl(f"scale {deployment} --replicas={before}")
    until("it ends", lambda: len(operators()) == before)


def main(forebay: str, keys: str, routes: str) -> None:
    with tempfile.TemporaryDirectory() as work:
        Path(work, "kubectl-forebay").symlink_to(Path(forebay).resolve())
        os.chdir(work)
        os.environ["PATH"] = f"{work}:{os.environ['PATH']}"
        make_users(keys)
        kubectl(f"forebay load salaries -n {THEIRS}")
        check_plugin()
        check_prices()
        check_closed_pipe()
        check_ui()
        count = check_routes(operators()[0], keys, json.loads(routes))
        check_standby()
    print(
        f"{count} requests to {len(json.loads(routes))} routes learned nothing of another namespace"
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
