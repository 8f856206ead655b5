//! Spark on Kubernetes with the Hadoop jar: tasks run on the node that caches their file.

use super::volumes::finish;
use anyhow::{Context, ensure};
use forebay_testkit::kubernetes::Trial;

const EXAMPLE: &str = "examples/locality";
const FILES: u64 = 30;
/// Nodes would load smaller files ahead, including those of other nodes' tasks.
const FILE: u64 = 9 << 20;

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    ensure!(trial.nodes.len() >= 2, "it needs two nodes");
    if let Some(cluster) = &trial.throw_away {
        cluster.python("spark-forebay:dev")?;
    }
    // Another scenario may have created it.
    if trial.bucket.keys("bucket", "events/").is_err() {
        trial.bucket.make("bucket")?;
    }
    trial.bucket.fill_many("/bucket/events", FILES, 20, FILE)?;
    trial.cluster("default")?;
    kubectl.run(&["apply", "-f", "examples/spark/dataset.yaml"])?;
    trial.ready("default", "events")?;
    let workers = "daemonset/default-worker-default";
    kubectl.run(&["rollout", "status", workers, "--timeout=120s"])?;
    kubectl.run(&["apply", "-k", EXAMPLE])?;
    let log = finish(trial, "locality")?;
    let line = log.lines().find_map(|it| it.strip_prefix("second scan: "));
    let numbers = line.into_iter().flat_map(|line| line.split(' '));
    let numbers: Vec<u64> = numbers.filter_map(|word| word.parse().ok()).collect();
    let numbers = <[u64; 4]>::try_from(numbers).ok();
    let [bytes, hosts, tasks, local] = numbers.with_context(|| format!("no result: {log}"))?;
    ensure!(bytes >= FILES * FILE && tasks >= FILES, "{log}");
    ensure!(hosts == 2 && local * 10 >= tasks * 9, "{log}");
    // Spark calls a task local wherever the jar says that its file is.
    let copied = trial.worker_total("default", "forebay_worker_from_peers_bytes_total")?;
    ensure!(
        trial.nodes.len() > 2 || copied * 5 <= bytes,
        "{copied} of {bytes} bytes have crossed nodes: {log}"
    );
    trial.delete("default", &["-k", EXAMPLE])?;
    trial.delete("default", &["dataset/events", "cachecluster/default"])?;
    Ok(format!(
        "{local} of {tasks} tasks of the second scan NODE_LOCAL; {copied} of {bytes} bytes crossed nodes"
    ))
}
