//! A namespace with the rules of a platform, and workers that Kubernetes treats like any other pod.

use super::team::{Team, cluster_spec, dataset_spec, pod_spec};
use anyhow::{Context as _, ensure};
use forebay_testkit::kubernetes::Trial;
use serde_json::{Value, json};

const WORKERS: &str = "-l=app.kubernetes.io/component=worker";

pub(crate) fn run(trial: &Trial) -> anyhow::Result<String> {
    let team = Team::create(trial, "platform")?;
    let node = &trial.nodes[0];
    trial.bucket.make("platform")?;
    let limit = json!({"type": "PersistentVolumeClaim", "min": {"storage": "1Gi"}, "max": {"storage": "20Gi"}});
    team.apply("LimitRange", "storage", &json!({"limits": [limit]}))?;
    team.run(&["create", "serviceaccount", "workers"])?;
    let range = "openshift.io/sa.scc.uid-range=1000680000/10000";
    team.run(&["annotate", "namespace", team.name, range])?;

    let memory = team.field(&format!("node/{node}"), ".status.allocatable.memory")?;
    let memory: u64 = memory
        .trim_end_matches("Ki")
        .parse()
        .context("the memory of a node")?;
    let tenths =
        |tenths: u64| json!({"cpu": "10m", "memory": format!("{}Ki", memory * tenths / 10)});
    let here = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]});
    let affinity = json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [here]}}});
    let mut spec = cluster_spec();
    spec["workers"][0]["template"] =
        json!({"spec": {"serviceAccountName": "workers", "affinity": affinity}});
    spec["workers"][0]["resources"] =
        json!({"requests": tenths(4), "limits": {"memory": tenths(4)["memory"]}});
    team.apply("CacheCluster", "default", &spec)?;
    team.apply(
        "Dataset",
        "out",
        &dataset_spec("platform/out", Some("through")),
    )?;
    team.ready("dataset/out")?;
    let user = team.field("pod/default-master-1", ".spec.securityContext.runAsUser")?;
    ensure!(user == "1000680000", "the master runs as {user}");
    team.pod("writer", "out")?;
    let workers = team.run(&[
        "get",
        "pods",
        WORKERS,
        "-o=jsonpath={..nodeName} {..serviceAccountName}",
    ])?;
    ensure!(
        workers == format!("{node} workers"),
        "the workers have {workers}"
    );

    keeps_its_room(team, spec, &tenths(6))?;
    team.run(&["taint", "node", node, "karpenter.sh/disrupted:NoSchedule"])?;
    let stayed = stays_without_a_token(team);
    team.run(&["taint", "node", node, "karpenter.sh/disrupted-"])?;
    stayed?;
    team.remove()?;
    Ok("a Dataset under a LimitRange; its worker got its room back, and outlived its token for a writer".to_owned())
}

/// The worker is updated while another pod waits for `requests` on its node.
fn keeps_its_room(team: Team<'_>, mut spec: Value, requests: &Value) -> anyhow::Result<()> {
    let mut queued = pod_spec("out", "sleep 1h");
    queued["containers"][0]["resources"] = json!({"requests": requests});
    team.apply("Pod", "queued", &queued)?;
    team.says("pod/queued", "PodScheduled", "Insufficient memory")?;
    spec["workers"][0]["env"] = json!([{"name": "EDIT", "value": "1"}]);
    team.apply("CacheCluster", "default", &spec)?;
    let state = r#"-o=jsonpath={..env[?(@.name=="EDIT")].value} {..containerStatuses[0].ready}"#;
    team.until(
        "the new worker runs",
        &["get", "pods", WORKERS, state],
        |state| state == "1 true",
    )?;
    team.run(&["delete", "pod/queued", "--ignore-not-found"])?;
    team.expect(
        "writer",
        "echo updated > /data/file; cat /data/file",
        "updated",
    )
}

/// The kubelet renews no token of a pod that is being deleted. The end of its ServiceAccount voids one at once.
fn stays_without_a_token(team: Team<'_>) -> anyhow::Result<()> {
    let worker = team.run(&["delete", "pod", WORKERS, "--wait=false", "-o=name"])?;
    let logs = ["logs", worker.trim()];
    team.until("the worker waits", &logs, |log| {
        log.contains("not stopping while pods of this node can write")
    })?;
    team.run(&["delete", "serviceaccount", "workers"])?;
    team.until("its token is refused", &logs, |log| {
        log.contains("it is not known whether a successor will come")
    })?;
    team.expect(
        "writer",
        "echo leaving > /data/file; cat /data/file",
        "leaving",
    )?;
    team.run(&["delete", "pod/writer"])?;
    let get = ["get", worker.trim(), "--ignore-not-found"];
    team.until("the worker ends after the writer", &get, str::is_empty)
        .map(drop)
}
