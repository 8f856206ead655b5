//! Nodes that get no worker, and nodes that go away.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};

const WORKERS: &str = "app.kubernetes.io/instance=taints,app.kubernetes.io/component=worker";

/// Reads a file each second, and writes its last checkpoint some seconds after SIGTERM.
fn job(name: &str, node: &str, read_only: bool) -> String {
    format!(
        r"
apiVersion: v1
kind: Pod
metadata: {{name: {name}, namespace: default}}
spec:
  nodeName: {node}
  tolerations: [{{operator: Exists}}]
  containers:
  - name: job
    image: local/busybox:1
    imagePullPolicy: IfNotPresent
    command: [sh, -c, 'trap ''sleep 3; echo saved > /data/{name}; exit'' TERM; while :; do cat /data/big > /dev/null & sleep 1 & wait; done']
    volumeMounts: [{{name: data, mountPath: /data}}]
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: taints, readOnly: {read_only}}}}}]
"
    )
}

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let (kubectl, node) = (&trial.kubectl, &trial.nodes[0]);
    trial.data("taints", 2 << 20, 1)?;
    trial.cluster("taints")?;
    trial.writable_dataset("taints")?;
    kubectl.apply(&job("last", node, false))?;
    kubectl.wait(&["pod/last"], "condition=Ready", PATIENCE)?;

    let on_node = format!("--field-selector=spec.nodeName={node}");
    let worker = ["pod", "-l", WORKERS, &on_node];
    // An update replaces the worker although a pod can write.
    trial.delete("default", &worker)?;
    let ready = [&["get"], &worker[..], &["-o", "jsonpath={..ready}"]].concat();
    kubectl.until("a successor is ready", PATIENCE, &ready, |ready| {
        ready == "true true"
    })?;

    kubectl.run(&["taint", "node", node, "example.com/gpu=large:NoSchedule"])?;
    let tried = without_successor(trial, node, &worker);
    kubectl.run(&["taint", "node", node, "example.com/gpu-"])?;
    tried?;

    kubectl.wait(&["pod/waiting"], "condition=Ready", PATIENCE)?;
    super::privileges::await_passthrough(trial, node)?;
    trial.delete("default", &["pod/waiting", "pod/reading"])?;
    trial.delete("default", &["dataset/taints", "cachecluster/taints"])?;
    Ok("the last checkpoint is stored; without a worker, a reader starts, and a writer is told the taint; with one, the reader has passthrough".to_owned())
}

fn without_successor(trial: &Trial, node: &str, worker: &[&str]) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    kubectl.run(&[&["delete", "--wait=false"], worker].concat())?;
    trial.delete("default", &["pod/last"])?;
    let saved = trial.bucket.get("/taints/set/last")?;
    ensure!(saved.trim() == "saved", "the last checkpoint is '{saved}'");
    let left = [&["get"], worker, &["-o", "name"]].concat();
    kubectl.until("the worker ends", PATIENCE, &left, |left| {
        left.trim().is_empty()
    })?;

    // The reader first: the kubelet has one backoff for all mounts of a volume, which the writer would keep up.
    kubectl.apply(&job("reading", node, true))?;
    kubectl.wait(&["pod/reading"], "condition=Ready", PATIENCE)?;
    kubectl.apply(&job("waiting", node, false))?;
    let events = ["events", "--for=pod/waiting"];
    kubectl.until("an event names the taint", PATIENCE, &events, |events| {
        events.contains("example.com/gpu=large:NoSchedule: add a toleration")
    })?;
    Ok(())
}
