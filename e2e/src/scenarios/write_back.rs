//! A node that cannot reach the bucket has dirty files. It is lost; later it is drained.

use super::volumes::{create_class, file};
use anyhow::{Context as _, ensure};
use forebay_testkit::kubernetes::{PATIENCE, ThrowAway, Trial};
use std::time::Instant;

/// The rule that cuts the pods of a node off from the bucket.
const CUT: &str = "FORWARD -p tcp --dport 9000 -j REJECT --reject-with tcp-reset";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let Some(cluster) = &trial.throw_away else {
        return Ok("not tried: needs access to a node".to_owned());
    };
    let kubectl = &trial.kubectl;
    let home = trial.bucket_node()?;
    let victim = trial
        .nodes
        .iter()
        .find(|node| **node != home)
        .context("a second node")?;
    cluster.python("python:3.15-slim")?;
    // The operator and the only master must survive.
    kubectl.run(&["cordon", victim])?;
    let there = format!("--field-selector=spec.nodeName={victim}");
    trial.delete(
        "forebay-system",
        &["pod", "-l", "app.kubernetes.io/component=operator", &there],
    )?;
    trial.cluster("default")?;
    create_class(trial)?;
    kubectl.run(&["uncordon", victim])?;
    let lost = lose(trial, cluster, victim)?;
    let drained = drain(trial, cluster, victim)?;
    trial.delete("default", &["storageclass/forebay"])?;
    Ok(format!("{lost}; {drained}"))
}

fn lose(trial: &Trial, cluster: &ThrowAway, victim: &str) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let others = format!("kubernetes.io/hostname!={victim}");
    cluster.on_node(victim, &format!("iptables -I {CUT}"))?;
    kubectl.run(&["cordon", "-l", &others])?;
    kubectl.run(&["apply", "-f", &file("checkpoints")])?;
    let log = kubectl.until(
        "five checkpoints",
        PATIENCE,
        &["logs", "job/checkpoints"],
        |log| log.contains("saved step 5"),
    )?;
    cluster.power_off(victim)?;
    let started = Instant::now();
    let saved = log.matches("saved step").count();
    let stored = trial
        .bucket
        .keys("bucket", "volumes/default/checkpoints/step-")?;
    ensure!(stored.is_empty(), "the bucket has {stored:?} already");
    kubectl.run(&["uncordon", "-l", &others])?;
    let succeeded = [
        "get",
        "pod",
        "-l",
        "app=checkpoints",
        "--field-selector=status.phase=Succeeded",
        "-o",
        "name",
    ];
    let pod = kubectl.until(
        "another pod has finished",
        PATIENCE * 2,
        &succeeded,
        |pod| !pod.is_empty(),
    )?;
    let log = kubectl.run(&["logs", pod.trim()])?;
    let took = started.elapsed().as_secs();
    let resumed = log
        .lines()
        .find_map(|line| line.strip_prefix("starting at step ")?.parse().ok())
        .unwrap_or(0);
    ensure!(resumed >= saved, "step {saved} was saved, but: {log}");
    cluster.power_on(victim)?;
    kubectl.wait(&["node", victim], "condition=Ready", PATIENCE)?;
    trial.delete("default", &["-f", &file("checkpoints")])?;
    Ok(format!(
        "node lost after step {saved}, none of them in the bucket: resumed at {resumed}, done after {took} s"
    ))
}

fn drain(trial: &Trial, cluster: &ThrowAway, victim: &str) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    kubectl.run(&[
        "rollout",
        "status",
        "daemonset/default-worker-default",
        "--timeout=120s",
    ])?;
    kubectl.apply(&format!(r"
apiVersion: v1
kind: Pod
metadata: {{name: drained, labels: {{app: drained}}}}
spec:
  nodeName: {victim}
  terminationGracePeriodSeconds: 1
  containers:
  - {{name: idle, image: 'local/busybox:1', command: [sleep, 1h], volumeMounts: [{{name: data, mountPath: /data}}]}}
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: volumes}}}}]
"))?;
    kubectl.wait(&["pod/drained"], "condition=Ready", PATIENCE)?;
    cluster.on_node(victim, &format!("iptables -I {CUT}"))?;
    kubectl.run(&[
        "exec",
        "drained",
        "--",
        "sh",
        "-c",
        "echo precious >/data/file",
    ])?;

    let drain = |timeout| {
        kubectl.run(&[
            "drain",
            victim,
            "--force",
            "--pod-selector=app=drained",
            timeout,
        ])
    };
    ensure!(drain("--timeout=10s").is_err(), "the drain has not waited");
    let there = format!("--field-selector=spec.nodeName={victim}");
    let worker = kubectl.run(&[
        "get",
        "pod",
        "-l",
        "app.kubernetes.io/instance=default",
        &there,
        "-o",
        "name",
    ])?;
    kubectl.run(&["delete", "--wait=false", worker.trim()])?;
    kubectl.until(
        "the worker waits",
        PATIENCE,
        &["logs", worker.trim()],
        |log| log.contains("not stopping yet: 1 file (9 B)"),
    )?;
    let status = [
        "get",
        "dataset/volumes",
        "-o",
        "jsonpath={.status.dirty.bytes} {.status.dirty.failedFiles}",
    ];
    kubectl.until("the status has the file", PATIENCE, &status, |status| {
        status == "9 1"
    })?;
    let events = [
        "get",
        "events",
        "--field-selector=reason=UploadsFailing,type=Warning",
        "-o",
        "name",
    ];
    kubectl.until("a warning", PATIENCE, &events, |events| !events.is_empty())?;
    // The first step of uninstalling.
    let objects = ["dataset/volumes", "cachecluster/default"];
    kubectl.run(&[&["delete", "--wait=false"][..], &objects].concat())?;
    let blocked = [
        "get",
        "dataset/volumes",
        "-o",
        r#"jsonpath={.status.conditions[?(@.type=="DeletionBlocked")].message}"#,
    ];
    let message = kubectl.until("the deletion waits", PATIENCE, &blocked, |message| {
        message.contains("1 file (9 B)")
    })?;

    cluster.on_node(victim, &format!("iptables -D {CUT}"))?;
    drain("--timeout=120s")?;
    ensure!(trial.bucket.get("/bucket/volumes/file")? == "precious\n");
    kubectl.run(&["uncordon", victim])?;
    trial.delete(
        "default",
        &[&["--ignore-not-found", worker.trim()][..], &objects].concat(),
    )?;
    Ok(format!(
        "drain, worker, Dataset and CacheCluster waited: {}",
        message.split(';').next().unwrap_or_default()
    ))
}
