//! Spark passes a table from one job to the next in a Dataset without a store, while a node leaves.

use super::volumes::finish;
use anyhow::{Context as _, ensure};
use forebay_testkit::kubernetes::{PATIENCE, Trial};

const RESULT: &str = "rows, sum, writers: 100000 4999950000 2";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    if let Some(cluster) = &trial.throw_away {
        cluster.python("spark-forebay:dev")?;
    }
    trial.cluster("default")?;
    kubectl.run(&["apply", "-f", "examples/intermediate.yaml"])?;
    trial.ready("default", "stage")?;
    let stays = super::training::master_node(trial, "default")?;
    let leaves = trial.nodes.iter().find(|node| **node != stays);
    let leaves = leaves.context("it needs two nodes")?;
    let workers = "daemonset/default-worker-default";
    kubectl.run(&["rollout", "status", workers, "--timeout=120s"])?;
    spark(trial, "write", 2)?;

    kubectl.run(&["cordon", leaves])?;
    let complete = "jsonpath={.status.drains[0].complete}=true";
    kubectl.wait(&["cachecluster/default"], complete, PATIENCE)?;
    kubectl.run(&["uncordon", leaves])?;
    // The drain ends 30 s after its node was last seen cordoned, and would move this file, too.
    let jobs = [
        "exec",
        &trial.leader("default")?,
        "--",
        "forebay",
        "jobs",
        "list",
        "--master=localhost:7000",
    ];
    let has_ended = |jobs: &str| !jobs.contains("watching") && !jobs.contains("running");
    kubectl.until("the drain has ended", PATIENCE, &jobs, has_ended)?;
    trial.script("stage", leaves, "echo only >/data/late")?;
    trial.cluster_on("default", &format!("{{kubernetes.io/hostname: {stays}}}"))?;
    trial.degraded("stage", "FilesLost")?;
    let lost = ["get", "dataset/stage", "-o", "jsonpath={.status.lostFiles}"];
    ensure!(kubectl.run(&lost)? == "1", "not only the late file is lost");

    spark(trial, "read", 1)?;
    let said = trial.script("stage", &stays, "cat /data/late 2>&1 || rm /data/late")?;
    ensure!(said.contains("timed out"), "{said}");
    trial.degraded("stage", "Healthy")?;
    trial.delete("default", &["dataset/stage", "cachecluster/default"])?;
    Ok(
        "100,000 rows of two writers were read after the drain; 1 later file was reported lost"
            .to_owned(),
    )
}

/// Runs the Job of the example for locality with another script and claim.
fn spark(trial: &Trial, action: &str, executors: u32) -> anyhow::Result<()> {
    let adapt = |text: &str| {
        text.replace("forebay://events/", action)
            .replace("events", "stage")
            .replace("instances=2", &format!("instances={executors}"))
            .replace(", readOnly: true", "")
    };
    let files = serde_json::json!({
        "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "locality"},
        "data": {
            "scan.py": include_str!("stage.py"),
            "executor.yaml": adapt(include_str!("../../../examples/locality/executor.yaml")),
        },
    });
    trial.kubectl.apply(&files.to_string())?;
    trial
        .kubectl
        .apply(&adapt(include_str!("../../../examples/locality/job.yaml")))?;
    let log = finish(trial, "locality")?;
    ensure!(log.contains(RESULT), "{log}");
    trial.delete("default", &["job/locality", "configmap/locality"])
}
