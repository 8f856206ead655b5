//! The example of distributed training, in both write modes, while a node loses its power.

use anyhow::{Context, ensure};
use forebay_testkit::kubernetes::Trial;
use std::time::{Duration, Instant};

const EXAMPLE: &str = "examples/distributed";
const PATIENCE: Duration = Duration::from_mins(5);

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let cluster = trial
        .throw_away
        .as_ref()
        .context("it needs nodes that it may turn off")?;
    for image in [
        "python:3.15-slim",
        "pytorch/pytorch:2.10.0-cuda12.8-cudnn9-runtime",
    ] {
        cluster.python(image)?;
    }
    // Another scenario may have created it.
    if trial.bucket.keys("bucket", "").is_err() {
        trial.bucket.make("bucket")?;
    }
    let home = trial.bucket_node()?;
    trial.kubectl.apply(&format!(
        r"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {{name: default, namespace: default}}
spec:
  masters: {{replicas: 1, nodeSelector: {{kubernetes.io/hostname: {home}}}}}
  workers:
  - name: default
    tiers: [{{medium: SSD, quota: 2Gi, hostPath: /var/lib/forebay, minFreePercent: 0}}]
  allowedEndpoints: [minio.default]
"
    ))?;
    let results = [
        train(trial, "back", &home)?,
        train(trial, "through", &home)?,
    ];
    trial.delete("default", &["cachecluster/default"])?;
    Ok(results.join("; "))
}

/// The bucket, the master and the follower are at `home`.
fn train(trial: &Trial, mode: &str, home: &str) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let cluster = trial.throw_away.as_ref().context("no cluster")?;
    let pinned =
        format!("  name: follower\nspec:\n  nodeSelector: {{kubernetes.io/hostname: {home}}}\n");
    let example = kubectl
        .run(&["kustomize", EXAMPLE])?
        .replace("mode: back", &format!("mode: {mode}"))
        .replace("bucket/runs", &format!("bucket/{mode}"))
        .replace("  name: follower\nspec:\n", &pinned);
    kubectl.apply(&example)?;
    kubectl.wait(&["pod/follower"], "condition=Ready", PATIENCE)?;
    // The first upload of a log has at most nine steps.
    kubectl.until(
        "the follower sees both open logs grow",
        PATIENCE,
        &["logs", "follower"],
        |log| log.matches("at step 10 ").count() == 2,
    )?;

    let nodes = kubectl.run(&[
        "get",
        "pods",
        "-l",
        "app=ranks",
        "-o",
        "jsonpath={..nodeName}",
    ])?;
    let victim = nodes
        .split_whitespace()
        .find(|node| *node != home)
        .context("both ranks are on one node")?;
    cluster.power_off(victim)?;
    let lost = Instant::now();
    let finished = kubectl.until(
        "the job finishes",
        2 * PATIENCE,
        &["logs", "follower"],
        |log| log.contains("the result is step-024") || log.contains("Traceback"),
    );
    let took = lost.elapsed();
    cluster.power_on(victim)?;
    kubectl.wait(&[&format!("node/{victim}")], "condition=Ready", PATIENCE)?;
    finished?;

    let log = kubectl.run(&["logs", "follower"])?;
    let resumed = log
        .lines()
        .find_map(|line| line.strip_prefix("rank 1: resumed "));
    let resumed = resumed.with_context(|| format!("nothing was resumed: {log}"))?;
    ensure!(
        log.contains(&format!("at {resumed}")) && log.contains("the result is"),
        "{log}"
    );
    let keys = trial.bucket.keys("bucket", &format!("{mode}/"))?;
    let shards = keys.iter().filter(|key| key.contains("distcp")).count();
    ensure!(
        shards == 4 && !keys.iter().any(|key| key.contains("conflict")),
        "{keys:?}"
    );
    trial.delete("default", &["-k", EXAMPLE])?;
    Ok(format!(
        "{mode}: resumed {resumed}, and finished {took:.0?} after the loss"
    ))
}
