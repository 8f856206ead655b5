//! `examples/migration`: a table moves from HDFS to S3 under its jobs, while the leader and a worker are killed.

use super::volumes::finish;
use anyhow::{Context as _, ensure};
use forebay_testkit::{
    hdfs::Hdfs,
    kubernetes::{PATIENCE, ThrowAway, Trial},
};
use std::{collections::BTreeSet, fmt::Write as _, time::Instant};

const EXAMPLE: &str = "examples/migration";
const TABLE: &str = "/warehouse/orders";
/// As in `orders.py`.
const FIRST_PARTS: usize = 150;
const APPENDER: &str = "orders-append";
const READER: &str = "orders-read";
/// Half of the table is read from the stores each time, so that the cache hides no fault.
const UNCACHED: &str =
    r#"{"spec": {"cache": {"rules": [{"include": ["region-[12]/**"], "admit": false}]}}}"#;

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let Some(cluster) = &trial.throw_away else {
        return Ok("skipped: HDFS and the kills need the throw-away cluster".to_owned());
    };
    cluster.install("hadoop")?;
    let kubectl = &trial.kubectl;
    let jobs = format!("{EXAMPLE}/jobs");
    let apply = |file: &str| kubectl.run(&["apply", "-f", &format!("{EXAMPLE}/{file}.yaml")]);
    // The disk of the test machine may be fuller than the default allows.
    let manifest = include_str!("../../../examples/migration/cluster.yaml");
    kubectl.apply(&manifest.replace("hostPath:", "minFreePercent: 0, hostPath:"))?;
    cluster.python("python:3.15-slim")?;
    let hdfs = start_hdfs(trial, cluster)?;
    // Another scenario may have created it.
    if trial.bucket.keys("bucket", "orders/").is_err() {
        trial.bucket.make("bucket")?;
    }
    apply("1-hdfs")?;
    kubectl.run(&["patch", "dataset/orders", "--type=merge", "-p", UNCACHED])?;
    trial.ready("default", "orders")?;
    kubectl.run(&["apply", "-k", &jobs])?;
    wait(trial, "the table is read", || {
        Ok(progress(trial, READER) >= FIRST_PARTS)
    })?;
    ensure!(hdfs.files(TABLE)?.len() > FIRST_PARTS, "HDFS lacks parts");

    let started = Instant::now();
    apply("2-move")?;
    trial.ready("default", "orders")?;
    let kills = kill_during_move(trial, cluster)?;
    apply("3-s3")?;
    trial.degraded("orders", "SecondaryNotEmpty")?;
    apply("2-move")?;
    let state = [
        "get",
        "dataset/orders",
        "-o=jsonpath={.status.move[0].state}",
    ];
    wait(trial, "the move is complete", || {
        Ok(kubectl.run(&state)? == "Complete")
    })?;
    let took = started.elapsed().as_secs();
    let left = hdfs.files(TABLE)?;
    ensure!(left.is_empty(), "HDFS still has {left:?}");

    let refused = refusals(trial)?;
    apply("3-s3")?;
    trial.ready("default", "orders")?;
    drop(hdfs);
    ensure!(
        refusals(trial)? == refused,
        "the early refusal was reported again"
    );
    let written = progress(trial, APPENDER);
    wait(trial, "the jobs go on without HDFS", || {
        Ok(progress(trial, READER) > written + 1)
    })?;
    trial.degraded("orders", "Healthy")?;
    trial.script("orders", &trial.nodes[0], "touch /data/_STOP")?;
    finish(trial, APPENDER)?;
    finish(trial, READER)?;
    let parts = progress(trial, APPENDER);
    check_bucket(trial, parts)?;
    trial.delete("default", &["-k", &jobs])?;
    trial.delete(
        "default",
        &[
            "dataset/orders",
            "cachecluster/migration",
            "endpointslice/namenode",
            "service/namenode",
        ],
    )?;
    Ok(format!(
        "{parts} parts, moved in {took} s; leader killed after {} of the first {FIRST_PARTS}, worker after {}",
        kills[0], kills[1]
    ))
}

/// How many events name a file that is not moved yet.
fn refusals(trial: &Trial) -> anyhow::Result<usize> {
    let messages = trial
        .kubectl
        .run(&["get", "event", "-o=jsonpath={.items[*].message}"])?;
    Ok(messages.matches("only the secondary store has").count())
}

/// On the network of the nodes, under the name that the example uses.
fn start_hdfs(trial: &Trial, cluster: &ThrowAway) -> anyhow::Result<Hdfs> {
    let host = cluster.setting("HOST_IP")?;
    let properties = [
        ("dfs.permissions.enabled", "true"),
        // Saves half a second for most files (docs/stores/hdfs.md).
        ("dfs.namenode.file.close.num-committed-allowed", "1"),
    ];
    let hdfs = Hdfs::start(host.parse()?, &properties, None)?;
    hdfs.dfs(&format!("-mkdir -p {TABLE}"))?;
    hdfs.dfs(&format!("-chown etl {TABLE}"))?;
    trial.kubectl.apply(&format!(
        r"
apiVersion: v1
kind: Service
metadata: {{name: namenode, namespace: default}}
spec: {{ports: [{{port: 8020}}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {{name: namenode, namespace: default, labels: {{kubernetes.io/service-name: namenode}}}}
addressType: IPv4
endpoints: [{{addresses: [{host}]}}]
ports: [{{port: {}}}]
",
        hdfs.address.port()
    ))?;
    Ok(hdfs)
}

/// Kills the leader, and then the worker of the reader's node. Returns how many parts were moved at each time.
fn kill_during_move(trial: &Trial, cluster: &ThrowAway) -> anyhow::Result<[usize; 2]> {
    let moved = || -> anyhow::Result<usize> {
        let keys = trial.bucket.keys("bucket", "orders/")?;
        Ok((0..FIRST_PARTS)
            .filter(|part| keys.contains(&key(*part)))
            .count())
    };
    let kill_after = |parts: usize, pod: &str, command: &str| {
        wait(trial, "more parts are moved", || Ok(moved()? > parts))?;
        cluster.kill_in_pod("default", pod, command)?;
        let moved = moved()?;
        ensure!(
            moved < FIRST_PARTS,
            "the move ended before {pod} was killed"
        );
        Ok(moved)
    };
    let node = "-o=jsonpath={.items[0].spec.nodeName}";
    let node = trial
        .kubectl
        .run(&["get", "pod", &format!("-lapp={READER}"), node])?;
    let worker = trial.kubectl.run(&[
        "get",
        "pod",
        "-lapp.kubernetes.io/instance=migration,app.kubernetes.io/component=worker",
        &format!("--field-selector=spec.nodeName={node}"),
        "-o=jsonpath={.items[0].metadata.name}",
    ])?;
    let first = kill_after(5, &trial.leader("migration")?, "/usr/bin/forebay master")?;
    Ok([
        first,
        kill_after(first + 5, &worker, "/usr/bin/forebay worker")?,
    ])
}

/// Waits for something, but fails as soon as a job does.
fn wait(
    trial: &Trial,
    what: &str,
    is_done: impl Fn() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let failed = [
        "get",
        "pod",
        "-ltable=orders",
        "--field-selector=status.phase=Failed",
        "-o=name",
    ];
    let ended = |failed: &str| !failed.is_empty() || is_done().unwrap_or(false);
    let state = || {
        let logs = kubectl.run(&["logs", "-ltable=orders", "--prefix", "--tail=20"]);
        let dataset = kubectl.run(&["describe", "dataset/orders"]);
        dataset.unwrap_or_default() + &logs.unwrap_or_default()
    };
    let failed = kubectl
        .until(what, 3 * PATIENCE, &failed, ended)
        .with_context(state)?;
    ensure!(failed.is_empty(), "a job failed before {what}: {}", state());
    Ok(())
}

/// The number of parts in the last line of a job; 0 before it has started.
fn progress(trial: &Trial, job: &str) -> usize {
    let line = trial
        .kubectl
        .run(&["logs", &format!("-lapp={job}"), "--tail=1"])
        .unwrap_or_default();
    line.split(' ')
        .find_map(|word| word.parse().ok())
        .unwrap_or(0)
}

fn key(part: usize) -> String {
    format!("orders/region-{}/{part:06}.csv", part % 4)
}

/// Reads the bucket without Forebay: it has each part with its rows, the whole log, and no other file.
fn check_bucket(trial: &Trial, parts: usize) -> anyhow::Result<()> {
    let keys = trial.bucket.keys("bucket", "orders/")?.into_iter();
    let keys: BTreeSet<_> = keys.filter(|key| !key.ends_with('/')).collect();
    let others = ["orders/_STOP", "orders/_log"].map(str::to_owned);
    let expected = (0..parts).map(key).chain(others).collect();
    let wrong: Vec<_> = keys.symmetric_difference(&expected).collect();
    ensure!(wrong.is_empty(), "missing or unexpected keys: {wrong:?}");
    let mut log = String::new();
    for part in 0..parts {
        writeln!(log, "{part}")?;
        let mut rows = String::new();
        for row in 0..if part == 0 { 2_000_000 } else { 20_000 } {
            writeln!(rows, "{part},{row}")?;
        }
        let path = format!("/bucket/{}", key(part));
        ensure!(trial.bucket.get(&path)? == rows, "{path} has wrong bytes");
    }
    let stored = trial.bucket.get("/bucket/orders/_log")?;
    ensure!(stored == log, "the log of {parts} parts is {stored:?}");
    Ok(())
}
