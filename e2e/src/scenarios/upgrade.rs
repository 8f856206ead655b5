//! The last release is upgraded to this version and rolled back, by the steps of `docs/operate/upgrade.md`, while pods read and
//! write.

use super::writer::Writer;
use anyhow::{Context as _, ensure};
use forebay_testkit::kubernetes::{IMAGE, MANIFESTS, PATIENCE, Trial};
use forebay_types::Level;
use std::time::Instant;

/// The image that `scripts/build-revision` makes.
pub(super) const EARLIER: &str = "forebay:earlier";

pub(super) const OBJECTS: &str = r#"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: upgrade, namespace: default}
spec:
  masters: {replicas: 3}
  workers:
  - name: default
    tiers: [{medium: SSD, quota: 2Gi, hostPath: /var/lib/forebay, minFreePercent: 0}]
---
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: written, namespace: default}
spec:
  clusterRef: {name: upgrade}
  write: {mode: back}
  mounts:
  - uri: s3://written/set
    options: {endpoint: "http://minio.default:9000", pathStyle: true}
    auth: {secretRef: {name: minio-credentials}}
"#;

const NEW_DATASET: &str = r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: new, namespace: default}
spec:
  clusterRef: {name: upgrade}
  mounts:
  - uri: s3://read/set
    options: {endpoint: "http://minio.default:9000", pathStyle: true, storageClass: STANDARD}
    auth: {secretRef: {name: minio-credentials}}
"#;

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let (big, _) = trial.data("read", 8 << 20, 20)?;
    trial.data("written", 1 << 20, 1)?;
    kubectl.apply(OBJECTS)?;
    trial.dataset("default", "read", "upgrade", "read", "minio-credentials")?;
    kubectl.wait(
        &["dataset/read", "dataset/written", "cachecluster/upgrade"],
        "condition=Ready",
        PATIENCE,
    )?;
    let readers = trial.readers("read", &big)?;
    let writer = Writer::start(trial, "written", &trial.nodes[0], 1.0)?;
    let work_on = || -> anyhow::Result<()> {
        for reader in &readers {
            reader.reads_on(PATIENCE)?;
        }
        writer.writes_on()
    };
    work_on()?;

    let begun = Instant::now();
    install(trial, MANIFESTS)?;
    await_members(trial, "upgrade", IMAGE)?;
    work_on()?;
    let upgraded = begun.elapsed();
    let status = upgrade_status(trial)?;
    ensure!(
        status.contains(&format!("feature level {} of", Level::FLOOR)),
        "{status}"
    );

    install(trial, &trial.manifests)?;
    await_members(trial, "upgrade", EARLIER)?;
    work_on()?;
    let rolled_back = begun.elapsed().saturating_sub(upgraded);

    // A cluster with its own image stays behind the operator, and takes new Datasets.
    let pin = |image: &str| {
        let patch = format!(r#"{{"spec": {{"image": "{image}"}}}}"#);
        kubectl.run(&[
            "patch",
            "cachecluster/upgrade",
            "--type=merge",
            "-p",
            &patch,
        ])
    };
    pin(EARLIER)?;
    install(trial, MANIFESTS)?;
    kubectl.apply(NEW_DATASET)?;
    trial.ready("default", "new")?;
    work_on()?;
    pin(IMAGE)?;
    await_members(trial, "upgrade", IMAGE)?;
    trial.ready("default", "new")?;
    upgrade_status(trial)?;
    kubectl.run(&upgrade("finish"))?;
    let status = upgrade_status(trial)?;
    ensure!(status.contains("the upgrade is finished"), "{status}");
    work_on()?;
    let written = writer.finish(trial.nodes.last().context("no node")?)?;
    Ok(format!(
        "upgraded in {} s, rolled back in {} s, upgraded for good; {written} files written meanwhile",
        upgraded.as_secs(),
        rolled_back.as_secs()
    ))
}

pub(super) fn apply(trial: &Trial, manifests: &str) -> anyhow::Result<()> {
    let apply = [
        "apply",
        "--server-side",
        "--force-conflicts",
        "-k",
        manifests,
    ];
    trial.kubectl.run(&apply).map(drop)
}

/// Applies manifests, and waits for their pods.
pub(super) fn install(trial: &Trial, manifests: &str) -> anyhow::Result<()> {
    apply(trial, manifests)?;
    for what in ["deployment/forebay-operator", "daemonset/forebay-node"] {
        trial.kubectl.run(&[
            "rollout",
            "status",
            "-n",
            "forebay-system",
            what,
            "--timeout=240s",
        ])?;
    }
    Ok(())
}

/// Waits until all masters and workers are ready with this image.
pub(super) fn await_members(trial: &Trial, cluster: &str, image: &str) -> anyhow::Result<()> {
    let columns = r#"jsonpath={range .items[*]}{.spec.containers[0].image} {.status.containerStatuses[0].ready}{"\n"}{end}"#;
    let members = format!("app.kubernetes.io/instance={cluster}");
    let pods = ["get", "pods", "-l", &members, "-o", columns];
    let ready = format!("{image} true");
    let count = 3 + trial.nodes.len();
    let is_done = |pods: &str| pods.lines().filter(|pod| *pod == ready).count() == count;
    trial
        .kubectl
        .until(
            &format!("masters and workers of {image}"),
            3 * PATIENCE,
            &pods,
            is_done,
        )
        .map(drop)
}

/// The arguments of kubectl for a subcommand of `forebay upgrade`.
fn upgrade(command: &str) -> [&str; 7] {
    [
        "exec",
        "upgrade-master-1",
        "--",
        "forebay",
        "upgrade",
        command,
        "--master=localhost:7000",
    ]
}

/// Once all processes have found the leader.
fn upgrade_status(trial: &Trial) -> anyhow::Result<String> {
    let status = upgrade("status");
    trial
        .kubectl
        .until("every process answers", PATIENCE, &status, |said| {
            said.contains("FUSE host") && !said.contains("upgrade or start")
        })
}
