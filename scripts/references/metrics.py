"""docs/reference/metrics.md, from what the daemons serve.

A daemon serves no metric with labels before its first sample, and those of TLS only with
certificates. Therefore the registrations in the sources are read too, and must agree with what is
served.
"""

import re
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path

from daemons import WaitError, get, kill, last_line, reserve_port, spawn, until

from references.markup import code, escape, table
from references.sources import ENVIRONMENT, TIMEOUT_SECONDS, GenerationError, rust_files

INTRODUCTION = """\
# Metrics

This page lists the metrics that the daemons serve at `/metrics`, in the OpenMetrics text format.
The address is the [key `http`](configuration.md), or `--http` of the operator and of
`forebay local`, which serves the metrics of master, worker and FUSE host together. The same address
serves `/healthz` and `/readyz`. On Kubernetes, `monitoring.enabled` of the chart sets up scraping
and alerts.

A metric with labels appears with its first sample. A histogram has the series `_bucket`, `_sum` and
`_count`."""


@dataclass(frozen=True)
class Metric:
    type: str
    labels: tuple[str, ...]
    help: str


@dataclass
class Section:
    title: str
    note: str
    # The command that is scraped, if these metrics are always served.
    command: str | None
    # The files that register the metrics or declare their types.
    files: list[str]


SECTIONS = [
    Section(
        "Master",
        "Served by `forebay master`.",
        "forebay master",
        [
            "dataplane/master/src/metrics.rs",
            "dataplane/namespace/src/metrics/mod.rs",
            "dataplane/namespace/src/metrics/ahead.rs",
            "dataplane/namespace/src/metrics/events.rs",
        ],
    ),
    Section(
        "Dataset",
        "Served by the leading master for [the 200 busiest Datasets](../operate/monitoring.md).",
        None,
        ["dataplane/master/src/insight/metrics.rs"],
    ),
    Section(
        "Worker",
        "Served by `forebay worker`.",
        "forebay worker",
        ["dataplane/worker/src/metrics/mod.rs", "dataplane/worker/src/metrics/dirty.rs"],
    ),
    Section(
        "TLS",
        "Served by masters and workers that have [certificates](configuration.md#tls).",
        None,
        ["dataplane/rpc/src/transport.rs", "dataplane/rpc/src/identity.rs"],
    ),
    Section(
        "FUSE host",
        "Served by `forebay fuse`, and by `forebay node` for all volumes of its node together.",
        # Both register the same metrics, and this one starts without a mount.
        "forebay node",
        ["dataplane/fuse/src/metrics.rs"],
    ),
    Section(
        "S3 gateway",
        "Served by `forebay gateway`, and by `forebay local --s3`.",
        None,
        ["dataplane/gateway/src/metrics.rs"],
    ),
    Section("CSI driver", "Served by `forebay-csi`.", "forebay-csi", ["csi/src/metrics.rs"]),
    Section(
        "Operator", "Served by `forebay-operator`.", "forebay-operator", ["operator/src/metrics.rs"]
    ),
]

# The file of each daemon. That of the operator is a kubeconfig.
CONFIGS = {
    "forebay master": """
        http = "{http}"
        data_dir = "{dir}/master"
        listen = "unix:{dir}/master.sock"
    """,
    "forebay worker": """
        http = "{http}"
        data_dir = "{dir}/worker"
        listen = "unix:{dir}/worker.sock"
        master = "unix:{dir}/master.sock"
        tiers = [{{ medium = "SSD", dir = "{dir}/tier", size = "64MiB" }}]
    """,
    "forebay node": """
        http = "{http}"
        socket = "{dir}/node.sock"
        keep_cores_awake = false
    """,
    "forebay-csi": """
        http = "{http}"
        node_name = "node"
        endpoint = "{dir}/csi.sock"
        registration_dir = "{dir}"
        host_socket = "{dir}/node.sock"
        sockets_dir = "{dir}"
        state_dir = "{dir}/csi"
    """,
    "forebay-operator": """
        current-context: silent
        contexts: [{{name: silent, context: {{cluster: silent}}}}]
        clusters: [{{name: silent, cluster: {{server: "http://{api_server}"}}}}]
    """,
}

# The start of a call that adds a metric. Other methods named `register` take no text.
CALL = re.compile(
    r'\.(?:register(?=\(\s*(?:"|format!|[^,()]+,\s*(?:"|help\b)))|register_with_unit'
    r"|encode_descriptor)\(\s*"
)
NAMED = re.compile(
    r'"(?P<name>\w+)",\s*(?:"(?P<help>[^"\\]*)"|help),\s*(?:Unit::(?P<unit>\w+),\s*)?'
    r"(?:\w+\.)?(?P<variable>\w+)(?:\.clone\(\))?,?\s*\)"
)
# In a loop or a closure. These metrics are known from the scrape alone.
COMPUTED = re.compile(r'(?:&?name|format!\("\w+\{name\}"\)),\s*help,')
DECLARATION = re.compile(
    r"(\w+)(?::| =)\s+(?:Family(?:::)?<(\w+), )?(Counter|Gauge|Histogram)(?=[,>])"
)


def registered(section: Section, files: dict[str, str]) -> dict[str, Metric]:
    """The metrics that the sources register under a literal name."""
    text = "\n".join(files.get(path, "") for path in section.files)

    def error(what: str) -> GenerationError:
        return GenerationError(f"{', '.join(section.files)}: {what}")

    # A family wins over one of its series that is kept under the same name.
    declarations = sorted(DECLARATION.findall(text), key=lambda found: bool(found[1]))
    declared = {name: (labels, kind) for name, labels, kind in declarations}
    families = {name for name, (labels, _) in declared.items() if labels}
    metrics = {}
    for call in CALL.finditer(text):
        if section.command and COMPUTED.match(text, call.end()):
            continue
        before = text[: call.start()]
        found = NAMED.match(text, call.end())
        helps = re.findall(r'let help =\s*"(.*)";', before)
        if not found or found["variable"] not in declared or not (found["help"] or helps):
            raise error(f"cannot parse the registration of {text[call.end() :].split(',')[0]}")
        struct, kind = declared[found["variable"]]
        families.discard(found["variable"])
        fields = re.search(rf"struct {struct} \{{([^}}]*)\}}", text)
        if struct and not fields:
            raise error(f"cannot find the labels {struct}")
        labels = re.findall(r"^ +(?:pub\S* )?(\w+):", fields[1], re.MULTILINE) if fields else []
        prefix = re.findall(r'sub_registry_with_prefix\("(\w+)"\)', before)[-1:]
        unit = [found["unit"].lower()] if found["unit"] else []
        description = (found["help"] or helps[-1]).rstrip(".")
        name = "_".join([*prefix, found["name"], *unit])
        metrics[name] = Metric(kind.lower(), tuple(labels), description)
    if families:
        raise error(f"cannot find where {min(families)} is registered under a literal name")
    if not metrics:
        raise error("no metric is registered here")
    return metrics


def parse(exposition: str) -> dict[str, Metric]:
    metrics = {}
    for block in exposition.split("# HELP ")[1:]:
        found = re.match(r"(\w+) (.*)\n# TYPE \1 (\w+)\n", block)
        if not found:
            raise GenerationError(f"cannot parse the metric {block.split()[0]}")
        labels = dict.fromkeys(re.findall(r'[{,](\w+)="', block))
        labels.pop("le", None)
        metrics[found[1]] = Metric(found[3], tuple(labels), found[2].rstrip("."))
    return metrics


def scrape(programs: Path) -> dict[str, dict[str, Metric]]:
    """Starts the daemons on loopback, and returns the metrics of each."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        # Never responds. The operator serves its metrics while it waits.
        api_server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        served = {}
        for command, template in CONFIGS.items():
            http = f"127.0.0.1:{reserve_port(stack)}"
            config, log = directory / f"{command}.config", directory / f"{command}.log"
            config.write_text(
                template.format(dir=directory, http=http, api_server=address(api_server))
            )
            program, *arguments = command.split()
            environment = {**ENVIRONMENT, "HOME": str(directory)}
            if program == "forebay-operator":
                environment["KUBECONFIG"] = str(config)
                arguments += ["--image=none", "--identity=none", f"--http={http}"]
                arguments += ["--webhook=127.0.0.1:0", "--certificates=127.0.0.1:0"]
            else:
                arguments += ["--config", str(config)]
            daemon = spawn([programs / program, *arguments], environment, log)
            # It has no mount and no data to save.
            stack.callback(kill, daemon)
            try:
                served[command] = parse(wait_for_metrics(daemon, http))
            except OSError, WaitError:
                raise GenerationError(f"`{command}` serves no metrics: {last_line(log)}") from None
        return served


def address(listener: socket.socket) -> str:
    return f"127.0.0.1:{listener.getsockname()[1]}"


def wait_for_metrics(daemon: subprocess.Popen[bytes], http: str) -> str:
    def attempt() -> str | None:
        if daemon.poll() is not None:
            raise ChildProcessError
        with suppress(ConnectionError):
            return get(http, "/metrics")
        return None

    return until(attempt, seconds=TIMEOUT_SECONDS, interval=0.05)


def page(programs: Path) -> Iterator[str]:
    files = rust_files()
    known = {path for section in SECTIONS for path in section.files}
    for path, text in files.items():
        if path not in known and CALL.search(text):
            raise GenerationError(f"{path} registers metrics: add it to SECTIONS in {__file__}")
    scrapes = scrape(programs)
    yield INTRODUCTION
    for section in SECTIONS:
        metrics = registered(section, files)
        if section.command:
            served = scrapes[section.command]
            for name, metric in metrics.items():
                if served.get(name, metric if metric.labels else None) != metric:
                    raise GenerationError(
                        f"the sources register {name} as {metric}, but `{section.command}` serves "
                        f"{served.get(name, 'no such metric')}: rebuild it"
                    )
            metrics |= served
        rows = [
            (
                f"`{name}{'_total' if metric.type == 'counter' else ''}`",
                metric.type,
                code(metric.labels),
                escape(metric.help),
            )
            for name, metric in sorted(metrics.items())
        ]
        yield f"## {section.title}"
        yield section.note
        yield table(["Metric", "Type", "Labels", "Description"], rows)
