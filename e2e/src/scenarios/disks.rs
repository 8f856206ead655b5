//! The disks of nodes: which directories workers get, and that what they leave is erased, also by a node that has
//! left the cluster and was off.

use anyhow::{Context, ensure};
use forebay_testkit::kubernetes::{PATIENCE, Trial};
use std::time::{Duration, Instant};

/// A node that is off must not hold up the deletion. If the leading operator was on it, another one takes over first.
const SOON: Duration = Duration::from_mins(1);

fn cluster(master_on: &str, path: &str) -> String {
    format!(
        r"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {{name: disks, namespace: default}}
spec:
  masters: {{replicas: 1, nodeSelector: {{kubernetes.io/hostname: {master_on}}}}}
  workers:
  - name: default
    tiers:
    - {{medium: SSD, quota: 2Gi, hostPath: {path}, minFreePercent: 0}}
"
    )
}

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let home = trial.bucket_node()?;
    let refused = kubectl.apply(&cluster(&home, "/etc/kubernetes"));
    let why = refused.err().map_or(String::new(), |why| why.to_string());
    ensure!(
        why.contains("hostPath /etc/kubernetes is not allowed: use /var/lib/forebay"),
        "a directory that is not allowed: {why}"
    );
    let Some(nodes) = &trial.throw_away else {
        return Ok("/etc refused; nodes of this cluster are not ours to kill".to_owned());
    };
    let mut others = trial.nodes.iter().filter(|node| **node != home);
    let victim = others.next().context("a second node")?;
    let (big, _) = trial.data("disks", 16 << 20, 20)?;
    kubectl.apply(&cluster(&home, "/var/lib/forebay"))?;
    trial.dataset("default", "disks", "disks", "disks", "minio-credentials")?;
    trial.ready("default", "disks")?;
    kubectl.wait(&["cachecluster/disks"], "condition=Ready", PATIENCE)?;
    for reader in trial.readers("disks", &big)? {
        reader.reads_on(PATIENCE)?;
        reader.delete()?;
    }
    trial.delete("default", &["dataset/disks"])?;
    // From now on, the specification names neither the node nor the directory that have the files.
    let other = format!(
        "spec: {{workers: [{{name: other, nodeSelector: {{kubernetes.io/hostname: {home}}}, tiers: [{{medium: MEM, quota: 64Mi}}]}}]}}"
    );
    kubectl.run(&["patch", "cachecluster/disks", "--type=merge", "-p", &other])?;
    let former = "app.kubernetes.io/instance=disks,forebay.io/group=default";
    let former = ["get", "pods", "-o=name", "-l", former];
    kubectl.until("the former workers end", PATIENCE, &former, str::is_empty)?;
    nodes.power_off(victim)?;
    let node = format!("node/{victim}");
    kubectl.wait(&[&node], "condition=Ready=Unknown", PATIENCE)?;
    let begun = Instant::now();
    trial.delete("default", &["cachecluster/disks"])?;
    let took = begun.elapsed();
    ensure!(
        took < SOON,
        "the CacheCluster was deleted only after {took:?}"
    );
    nodes.power_on(victim)?;
    kubectl.wait(&[&node], "condition=Ready", PATIENCE)?;
    trial.erased()?;
    Ok(format!(
        "/etc refused; deleted after {:.0} s while {victim} was off, and erased there when it was back",
        took.as_secs_f64()
    ))
}
