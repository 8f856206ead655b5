"""The dashboards and alerts in a real Prometheus."""

import json
import re
import subprocess
from urllib.parse import quote

import pytest
import yaml
from api import fetch
from daemons import until
from testbed import REPOSITORY

MONITORING = REPOSITORY / "manifests/components/monitoring"
RULES = yaml.safe_load((MONITORING / "alerts.yaml").read_text())["spec"]
ALERTS = {rule["alert"]: rule for rule in RULES["groups"][0]["rules"]}
PROBLEMS = "forebay_master_problems"


def problem(reason):
    return f'{PROBLEMS}{{reason="{reason}"}}', "1+0x30"


# The course of a metric that must fire each alert, minute by minute.
FAULTS = {
    "ForebayUploadsFailing": problem("UploadsFailing"),
    "ForebayDirtyFilesTooOld": problem("UploadsLate"),
    "ForebayNoLeader": ("forebay_master_raft_is_leader", "1 stale"),
    "ForebayWorkerMissing": ("forebay_master_workers_live", "1+0x30"),
    "ForebayTierFaulty": problem("TierFailed"),
    "ForebayStoreUnreachable": problem("AccessDenied"),
    "ForebayEventsLate": problem("EventsFailing"),
    "ForebayProblem": problem("CallsHanging"),
    "ForebayCorruptPages": problem("CorruptPages"),
    "ForebayBackupLate": problem("BackupLate"),
}


@pytest.fixture(scope="module")
def query(busy):
    """Asks a Prometheus that scrapes the cluster, with the labels that the PodMonitor adds."""
    labels = {"namespace": "cache", "app_kubernetes_io_instance": "main"}
    targets = [
        {"targets": [it["http"]], "labels": labels | {"app_kubernetes_io_component": it["role"]}}
        for it in busy.processes
    ]
    job = {
        "job_name": "forebay",
        "scrape_interval": "1s",
        "honor_labels": True,
        "static_configs": targets,
    }
    work, address = busy.bed.directory("prometheus"), f"127.0.0.1:{busy.bed.reserve_port()}"
    (work / "rules").write_text(json.dumps(RULES))
    config = {
        "global": {"evaluation_interval": "1s"},
        "scrape_configs": [job],
        "rule_files": ["rules"],
    }
    (work / "config").write_text(json.dumps(config))
    flags = [
        f"--config.file={work}/config",
        f"--storage.tsdb.path={work}",
        f"--web.listen-address={address}",
    ]
    busy.bed.start(["prometheus", *flags], "Server is ready")

    def query(text):
        return fetch(f"http://{address}/api/v1/query?query={quote(text)}")["data"]["result"]

    until(lambda: len(query("sum_over_time(up[1m]) > 2")) == len(targets))
    until(lambda: busy.read(10) or query("rate(forebay_dataset_opens_total[1m]) > 0"))
    return query


@pytest.mark.parametrize("name", ["cluster", "dataset"])
def test_every_query_of_a_dashboard_has_data(query, name):
    dashboard = json.loads((MONITORING / f"forebay-{name}.json").read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    variables = [it for it in dashboard["templating"]["list"] if it["type"] == "query"]
    queries += [
        re.sub(r"label_values\((.*), (\w+)\)", r"count by (\2) (\1)", it["query"])
        for it in variables
    ]
    assert len(queries) > 10
    # Over a range, Grafana would show the last figure from before an outage.
    assert all(it["targets"][0]["instant"] for it in dashboard["panels"] if it["type"] == "stat")
    for text in queries:
        text = text.removesuffix(" or vector(0)")
        for variable in variables:
            text = text.replace(f"${variable['name']}", variable["allValue"])
        assert any(
            it["value"][1] != "NaN" for it in query(text.replace("$__rate_interval", "5m"))
        ), text


def test_only_the_dead_queue_raises_an_alert(query):
    until(lambda: [it["metric"]["alertname"] for it in query("ALERTS")] == ["ForebayEventsLate"])


@pytest.mark.parametrize("alert", ALERTS)
def test_an_alert_fires_on_its_fault_alone(query, tmp_path, alert):
    """promtool replays the scraped series for half an hour, with one metric changed."""
    names = {
        name for rule in ALERTS.values() for name in re.findall(r"forebay_\w+|\bup\b", rule["expr"])
    }
    faulty, course = FAULTS[alert]
    courses = {faulty: course}
    series = [{"series": faulty, "values": course}] if faulty.startswith(PROBLEMS) else []
    for name in names - {PROBLEMS}:
        assert query(name), f"{name} is not exported"
        for found in query(name):
            labels = ",".join(
                f"{key}={json.dumps(value)}" for key, value in found["metric"].items()
            )
            series.append(
                {
                    "series": f"{{{labels}}}",
                    "values": courses.get(name, f"{found['value'][1]}+0x30"),
                }
            )
    firing = {"expr": 'group by (alertname) (ALERTS{alertstate="firing"})', "eval_time": "30m"}
    firing["exp_samples"] = [{"labels": f'{{alertname="{alert}"}}', "value": 1}]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [firing]}
    (tmp_path / "rules").write_text(json.dumps(RULES))
    (tmp_path / "test").write_text(json.dumps({"rule_files": ["rules"], "tests": [test]}))
    subprocess.run(["promtool", "test", "rules", tmp_path / "test"], check=True)
    page, _, anchor = ALERTS[alert]["annotations"]["runbook"].partition("#")
    assert f"# {anchor}\n" in (REPOSITORY / page).read_text().lower()
