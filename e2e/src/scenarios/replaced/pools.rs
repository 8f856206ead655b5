//! Every node is replaced by one of another pool, under a reader and a writer. The bucket and the disk of the master are
//! outside of the nodes, as in a cloud.

use super::team::{Team, cluster_spec, dataset_spec, pod_spec};
use anyhow::ensure;
use forebay_testkit::kubernetes::{
    ThrowAway, Trial,
    bucket::{Bucket, sha256},
};
use serde_json::{Value, json};
use std::{fmt::Write as _, fs, os::unix::fs::PermissionsExt as _, path::Path};

const SHARDS: u64 = 12;

/// Their logs are in `/log`, which outlives pods and nodes.
const READ: &str = "exec >> /log/reader 2>&1; while :; do (cd /data; sha256sum -cs /log/sums) && echo read || echo FAILED; sleep 0.3; done";

/// Each pod first checks the files that earlier ones have closed. A file that was open when its pod was killed is written again.
const WRITE: &str = r#"n=0; for n in $(cat /log/writer); do [ "$(cat /data/out/$n)" = $n ] || echo FAILED to read $n >> /log/writer; done
    exec >> /log/writer 2>&1; mkdir -p /data/out
    while :; do n=$((n+1)); echo $n | dd of=/data/out/$n conv=fsync status=none && echo $n || echo FAILED; sleep 0.5; done"#;

pub(crate) fn run(trial: &Trial) -> anyhow::Result<String> {
    let Some(nodes) = &trial.throw_away else {
        return Ok("left out: nodes of this cluster are not ours to replace".to_owned());
    };
    let shared = tempfile::tempdir()?;
    let directory = |name: &str| {
        let path = shared.path().join(name);
        fs::create_dir(&path)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o777)).map(|()| path)
    };
    let logs = directory("logs")?;
    let disk = directory("disk")?;
    let bucket = Bucket::start_outside(nodes, &directory("store")?)?;
    bucket.make("pools")?;
    let mut sums = String::new();
    for n in 0..SHARDS {
        writeln!(
            sums,
            "{}  {n}",
            sha256(&bucket.fill(&format!("/pools/{n}"), n, 2_000_000)?)?
        )?;
    }
    fs::write(logs.join("sums"), sums)?;
    fs::write(logs.join("writer"), "")?;

    let team = Team::create(trial, "pools")?;
    team.run(&["label", "nodes", "--all", "pool=old"])?;
    let volume = json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "10Gi"}, "hostPath": {"path": disk}});
    team.apply("PersistentVolume", "pools", &volume)?;
    set_pools(team, &["old"])?;
    let mut dataset = dataset_spec("pools", Some("back"));
    dataset["mounts"][0]["options"]["endpoint"] = json!(bucket.endpoint());
    team.apply("Dataset", "data", &dataset)?;
    team.has_workers()?;
    deploy(team, "reader", READ, &logs)?;
    deploy(team, "writer", WRITE, &logs)?;
    go_on(team)?;

    set_pools(team, &["old", "new"])?;
    for node in &trial.nodes {
        replace(team, nodes, node)?;
        go_on(team)?;
    }
    set_pools(team, &["new"])?;
    team.run(&["delete", "pod", "-l=app=writer"])?;
    go_on(team)?;
    team.says("dataset/data", "Degraded", "Healthy")?;
    team.remove()?;

    let read = fs::read_to_string(logs.join("reader"))?;
    let closed = fs::read_to_string(logs.join("writer"))?;
    for number in closed.lines() {
        let stored = bucket.get(&format!("/pools/out/{number}"))?;
        ensure!(stored.trim() == number, "file {number} has {stored:?}");
    }
    Ok(format!(
        "{} passes over all bytes and {} stored files, without an error",
        read.lines().count(),
        closed.lines().count()
    ))
}

/// Gives the CacheCluster one group of workers for each pool.
fn set_pools(team: Team<'_>, pools: &[&str]) -> anyhow::Result<()> {
    let mut spec = cluster_spec();
    let groups = pools.iter().map(|pool| {
        let mut group = spec["workers"][0].clone();
        group["name"] = json!(pool);
        group["nodeSelector"] = json!({"pool": pool});
        group
    });
    spec["workers"] = groups.collect::<Value>();
    spec["masters"]["storage"] = json!({"storageClassName": ""});
    team.apply("CacheCluster", "default", &spec)
}

fn deploy(team: Team<'_>, name: &str, script: &str, logs: &Path) -> anyhow::Result<()> {
    let mut pod = pod_spec("data", script);
    pod["volumes"] = json!([pod["volumes"][0], {"name": "log", "hostPath": {"path": logs}}]);
    let mounts = &mut pod["containers"][0]["volumeMounts"];
    *mounts = json!([mounts[0], {"name": "log", "mountPath": "/log"}]);
    // Unlike a Deployment, it starts a pod only when the last one has ended.
    let labels = json!({"app": name});
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}});
    team.apply("StatefulSet", name, &spec)
}

/// Waits for more lines of both, and fails if anything ever failed.
fn go_on(team: Team<'_>) -> anyhow::Result<()> {
    for name in ["reader", "writer"] {
        let log = [
            "exec",
            &format!("{name}-0"),
            "--",
            "cat",
            &format!("/log/{name}"),
        ];
        let before = team.until("the pod runs", &log, |_| true)?.lines().count();
        let log = team.until("the pod goes on", &log, |log| {
            log.lines().count() > before + 5
        })?;
        let failures: Vec<_> = log
            .lines()
            .filter(|line| *line != "read" && line.parse::<u32>().is_err())
            .collect();
        ensure!(
            failures.is_empty(),
            "the {name} says: {}",
            failures.join("; ")
        );
    }
    Ok(())
}

/// Drains a node and deletes it. One with the same name, without its cache, joins the new pool.
fn replace(team: Team<'_>, nodes: &ThrowAway, node: &str) -> anyhow::Result<()> {
    team.run(&[
        "drain",
        node,
        "--ignore-daemonsets",
        "--delete-emptydir-data",
        "--force",
        "--timeout=180s",
    ])?;
    go_on(team)?;
    nodes.power_off(node)?;
    team.run(&["delete", "node", node])?;
    let there = format!("--field-selector=spec.nodeName={node}");
    team.trial
        .kubectl
        .run(&["delete", "pods", "--all-namespaces", &there, "--force"])?;
    go_on(team)?;
    nodes.erase_caches(node)?;
    nodes.power_on(node)?;
    team.ready(&format!("node/{node}"))?;
    team.run(&["label", "node", node, "pool=new"])?;
    let worker = [
        "get",
        "pods",
        &there,
        "-o=jsonpath={..containerStatuses[0].ready}",
    ];
    team.until("the new node has a worker", &worker, |ready| {
        ready == "true"
    })
    .map(drop)
}
