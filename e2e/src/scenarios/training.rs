//! The nodes as one cache: shuffled epochs, a rule that is refused, and a drain under readers.

use anyhow::{Context, ensure};
use forebay_testkit::kubernetes::{PATIENCE, Trial};
use std::time::{Duration, Instant};

const NAME: &str = "training";
const CLUSTER: &str = "cachecluster/training";
const MIB: u64 = 1 << 20;
const FILE: u64 = MIB / 4;
/// Of each node. The dataset takes 70 % of all.
const QUOTA: u64 = 96 * MIB;

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let nodes = trial.nodes.len() as u64;
    if nodes < 2 {
        return Ok("left out: needs two nodes".to_owned());
    }
    let files = nodes * QUOTA * 7 / 10 / FILE;
    let (big, _) = trial.data(NAME, MIB, 0)?;
    trial
        .bucket
        .fill_many("/training/set/train", files, 100, FILE)?;
    kubectl.apply(&format!(
        r"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {{name: {NAME}, namespace: default}}
spec:
  masters: {{replicas: 3, storage: {{memory: true}}}}
  workers:
  - name: default
    tiers: [{{medium: SSD, quota: '{QUOTA}', hostPath: /var/lib/forebay, minFreePercent: 0}}]
  allowedEndpoints: [minio.default]
"
    ))?;
    trial.dataset("default", NAME, NAME, NAME, "minio-credentials")?;
    trial.ready("default", NAME)?;
    let workers = format!("jsonpath={{.status.workers[0].ready}}={nodes}");
    kubectl.wait(&[CLUSTER], &workers, PATIENCE)?;
    bad_rule(trial)?;

    let first = epoch(trial, 1, files, &trial.nodes)?;
    let second = epoch(trial, 2, files, &trial.nodes)?;
    ensure!(
        first >= files * FILE && second == 0,
        "the epochs fetched {first} and {second} bytes"
    );
    replace_masters(trial)?;
    let took = drain(trial, &big, files)?;
    trial.delete("default", &["dataset/training", CLUSTER])?;
    Ok(format!(
        "{} MiB on {nodes} nodes of {} MiB: the second epoch fetched nothing; drained in {:.0} s, and nothing fetched after it",
        files * FILE / MIB,
        QUOTA / MIB,
        took.as_secs_f64()
    ))
}

fn bad_rule(trial: &Trial) -> anyhow::Result<()> {
    let patch = r#"{"spec":{"cache":{"rules":[{"include":["tmp/**"],"ttl":"soon"}]}}}"#;
    let patched = trial
        .kubectl
        .run(&["patch", "dataset/training", "--type=merge", "-p", patch]);
    let refusal = format!("{:#}", patched.err().context("a bad rule was accepted")?);
    ensure!(refusal.contains("spec.cache.rules[0].ttl"), "{refusal}");
    Ok(())
}

/// They have no disks, so each must have all metadata again before the next goes. Or the cached files would be strangers.
fn replace_masters(trial: &Trial) -> anyhow::Result<()> {
    let patch = r#"{"spec":{"masters":{"env":[{"name":"REPLACED","value":"yes"}]}}}"#;
    trial
        .kubectl
        .run(&["patch", CLUSTER, "--type=merge", "-p", patch])?;
    let masters = "app.kubernetes.io/instance=training,app.kubernetes.io/component=master";
    let state =
        "jsonpath={.items[*].spec.containers[0].env[?(@.name=='REPLACED')].value} {..ready}";
    let pods = ["get", "pods", "-l", masters, "-o", state];
    let is_done = |state: &str| state == "yes yes yes true true true";
    trial
        .kubectl
        .until("the masters are replaced", 2 * PATIENCE, &pods, is_done)
        .map(drop)
}

/// Each node reads its share of the files in an order that depends on `seed`. Returns the bytes fetched from the store.
fn epoch(trial: &Trial, seed: u32, files: u64, nodes: &[String]) -> anyhow::Result<u64> {
    let before = trial.fetched(NAME)?;
    let mut read = 0;
    for (rank, node) in nodes.iter().enumerate() {
        let shuffle = format!(
            r#"awk "BEGIN {{srand({seed})}} {{print rand(), \$0}}" | sort | cut -d" " -f2"#
        );
        let share = format!(r#"awk "NR % {} == {rank}""#, nodes.len());
        let line =
            format!("find /data/train -type f | sort | {shuffle} | {share} | xargs cat | wc -c");
        read += trial.script(NAME, node, &line)?.trim().parse::<u64>()?;
    }
    ensure!(read == files * FILE, "epoch {seed} has read {read} bytes");
    Ok(trial.fetched(NAME)? - before)
}

/// The node of the only master of a cluster, whose drain never completes.
pub(super) fn master_node(trial: &Trial, cluster: &str) -> anyhow::Result<String> {
    let pod = format!("pod/{cluster}-master-1");
    trial
        .kubectl
        .run(&["get", &pod, "-o=jsonpath={.spec.nodeName}"])
}

/// The other nodes need room for this, so the tiers grow first. Returns how long the drain took.
fn drain(trial: &Trial, big: &str, files: u64) -> anyhow::Result<Duration> {
    let kubectl = &trial.kubectl;
    let patch = r#"[{"op":"replace","path":"/spec/workers/0/tiers/0/quota","value":"1Gi"}]"#;
    kubectl.run(&["patch", CLUSTER, "--type=json", "-p", patch])?;
    let capacity = format!(
        "jsonpath={{.status.tiers[0].capacityBytes}}={}",
        (trial.nodes.len() as u64) << 30
    );
    kubectl.wait(&[CLUSTER], &capacity, PATIENCE)?;
    kubectl.wait(&[CLUSTER], "condition=Progressing=False", PATIENCE)?;

    let readers = trial.readers(NAME, big)?;
    let mut nodes = trial.nodes.clone();
    let master = master_node(trial, NAME)?;
    nodes.sort_by_key(|node| *node != master);
    let (node, others) = nodes.split_last().context("no node")?;
    let begun = Instant::now();
    kubectl.run(&["cordon", node])?;
    let status = [
        "get",
        CLUSTER,
        "-o",
        "jsonpath={.status.drains[0].node} {.status.drains[0].complete}",
    ];
    let drained = kubectl.until("the node is drained", PATIENCE, &status, |it| {
        it == format!("{node} true")
    });
    let took = begun.elapsed();
    kubectl.run(&["uncordon", node])?;
    drained?;
    kubectl.until("the drain is gone", PATIENCE, &status, |it| {
        it.trim().is_empty()
    })?;

    let selector = r#"[{"op":"add","path":"/spec/workers/0/nodeSelector","value":{"example.com/cache":"yes"}}]"#;
    let label = |label: &str| {
        others
            .iter()
            .try_for_each(|other| kubectl.run(&["label", "node", other, label]).map(drop))
    };
    label("example.com/cache=yes")?;
    let without = || {
        kubectl.run(&["patch", CLUSTER, "--type=json", "-p", selector])?;
        let workers = format!("jsonpath={{.status.workers[0].ready}}={}", others.len());
        kubectl.wait(&[CLUSTER], &workers, PATIENCE)?;
        kubectl.wait(&[CLUSTER], "condition=Progressing=False", PATIENCE)?;
        for reader in readers {
            reader.reads_on(PATIENCE)?;
            reader.delete()?;
        }
        epoch(trial, 3, files, others)
    };
    let fetched = without();
    label("example.com/cache-")?;
    let fetched = fetched?;
    ensure!(
        fetched == 0,
        "{fetched} bytes were fetched without the node"
    );
    Ok(took)
}
