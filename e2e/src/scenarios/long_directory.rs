//! Eight pods of one node hold listings of a very long directory at once.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Reader, Trial};
use serde_json::{Value, json};
use std::time::Instant;

const IMAGE: &str = "python:3.15-slim";
const STORE: &str = include_str!("../../tests/benchmarks/sizes/store.py");
const LISTER: &str = include_str!("../../tests/benchmarks/sizes/lister.py");
/// The number of training images in the `retinanet` benchmark, which are all in one directory.
const NAMES: u32 = 1_170_000;
const LISTERS: usize = 8;

const OBJECTS: &str = r"
apiVersion: v1
kind: Service
metadata: {name: long-store, namespace: default}
spec: {selector: {app: long-store}, ports: [{port: 9000}]}
---
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: long, namespace: default}
spec:
  masters: {replicas: 1}
  workers:
  - name: default
    tiers: [{medium: SSD, quota: 2Gi, hostPath: /var/lib/forebay, minFreePercent: 0}]
  allowedEndpoints: [minio.default, long-store.default]
";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let Some(cluster) = &trial.throw_away else {
        return Ok("not tried: needs access to a node".to_owned());
    };
    let kubectl = &trial.kubectl;
    let node = trial.nodes[0].as_str();
    kubectl.apply(OBJECTS)?;
    cluster.python(IMAGE)?;
    kubectl.apply(&store().to_string())?;
    let (big, _) = trial.data("short", 1 << 20, 2)?;
    kubectl.wait(&["pod/long-store"], "condition=Ready", PATIENCE)?;
    kubectl.apply(&dataset())?;
    trial.dataset("default", "short", "long", "short", "minio-credentials")?;
    trial.ready("default", "long")?;
    trial.ready("default", "short")?;
    let neighbor = Reader::start(kubectl, "default", "short", "short", Some(node), &big)?;
    neighbor.reads_on(PATIENCE)?;

    let before = restarts(trial)?;
    let start = Instant::now();
    let prints = |pod: &str, lines: &[&str]| -> anyhow::Result<()> {
        let what = format!("{pod} prints {lines:?}");
        let has_printed = |log: &str| log.lines().count() >= lines.len();
        let log = kubectl.until(&what, 3 * PATIENCE, &["logs", pod], has_printed);
        ensure!(restarts(trial)? == before, "a FUSE host was restarted");
        let log = log?;
        ensure!(log.lines().eq(lines.iter().copied()), "pod {pod}: {log}");
        Ok(())
    };
    let pods: Vec<String> = (0..LISTERS).map(|n| format!("long-lister-{n}")).collect();
    // One by one, because simultaneous calls would share a transfer anyway.
    for pod in &pods {
        kubectl.apply(&lister(pod, node).to_string())?;
        prints(pod, &["open"])?;
    }
    let opened = start.elapsed().as_secs();
    neighbor.reads_on(PATIENCE)?;
    for pod in &pods {
        cluster.with_processes("default", pod, "python3", "kill -USR1 $p; echo $p")?;
    }
    for pod in &pods {
        prints(pod, &["open", "complete"])?;
    }
    let completed = start.elapsed().as_secs();
    neighbor.reads_on(PATIENCE)?;
    neighbor.delete()?;
    ensure!(restarts(trial)? == before, "a FUSE host was restarted");

    trial.delete("default", &["pod", "-l", "app=long-lister"])?;
    trial.delete(
        "default",
        &["dataset/long", "dataset/short", "cachecluster/long"],
    )?;
    trial.delete("default", &["pod/long-store", "service/long-store"])?;
    Ok(format!(
        "{LISTERS} listings of {NAMES} names open after {opened} s, complete after {completed} s"
    ))
}

/// The pods of the FUSE hosts, and the restart counts of their containers.
fn restarts(trial: &Trial) -> anyhow::Result<String> {
    let hosts = "--selector=app.kubernetes.io/component=node";
    let fields = "-o=jsonpath={.items[*].metadata.uid} {..containerStatuses[*].restartCount}";
    let get = ["get", "pods", "-n", "forebay-system", hosts, fields];
    trial.kubectl.run(&get)
}

/// The store computes the keys from the name of the bucket, and ignores the credentials.
fn dataset() -> String {
    format!(
        r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {{name: long, namespace: default}}
spec:
  clusterRef: {{name: long}}
  mounts:
  - uri: s3://long-1-{NAMES}-4096
    options: {{endpoint: "http://long-store.default:9000", pathStyle: true}}
    auth: {{secretRef: {{name: minio-credentials}}}}
"#
    )
}

fn store() -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "long-store", "namespace": "default", "labels": {"app": "long-store"}},
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "containers": [{
                "name": "store",
                "image": IMAGE,
                "command": ["python3", "-c", STORE, "$(POD_IP)", "9000"],
                "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
                "readinessProbe": {"tcpSocket": {"port": 9000}, "periodSeconds": 1},
            }],
        },
    })
}

fn lister(name: &str, node: &str) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "default", "labels": {"app": "long-lister"}},
        "spec": {
            "nodeName": node,
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 1,
            "containers": [{
                "name": "lister",
                "image": IMAGE,
                "command": ["python3", "-c", LISTER, "/data/n00000000", NAMES.to_string()],
                // Bounds the kernel's inodes for the names.
                "resources": {"limits": {"memory": "256Mi"}},
                "volumeMounts": [{"name": "data", "mountPath": "/data"}],
            }],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "long"}}],
        },
    })
}
