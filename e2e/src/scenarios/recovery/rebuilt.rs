//! All objects of a cluster are lost, and a new CacheCluster starts from its backups.

use super::Cluster;
use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial, bucket};
use serde_json::json;

const NAME: &str = "rebuilt";
const FROZEN: &str = "rebuilt-frozen";

/// The ID in the example of the manual.
const EXAMPLE_ID: &str = "0b9c3c1e-6f0a-4c1b-9d53-2a7e5f8d4c10";

pub(crate) fn run(trial: &Trial) -> anyhow::Result<String> {
    let cluster = Cluster { trial, name: NAME };
    let kubectl = &trial.kubectl;
    let node = &trial.nodes[0];
    trial.data(NAME, 1 << 20, 2)?;
    trial.cluster(NAME)?;
    apply_datasets(trial, None)?;
    trial.ready("default", FROZEN)?;
    trial.script(NAME, node, "chmod 600 /data/big")?;
    let digest = cluster.follow("frozen.digest", &[("imagenet", FROZEN)])?;
    cluster.set_password(bucket::PASSWORD)?;
    cluster.back_up()?;
    cluster.shows("masters.lastBackup", "s3://")?;
    let former = cluster.follow("masters.clusterId", &[])?;
    trial.bucket.fill("/rebuilt/set/dir/later", 1, 10)?;
    delete_all(trial)?;

    // The same manifests found an empty cluster, which says what it has found and what it lacks.
    trial.cluster(NAME)?;
    cluster.back_up()?;
    apply_datasets(trial, Some(&digest))?;
    let events = ["events", "--for=cachecluster/rebuilt"];
    kubectl.until("an event names the backups", PATIENCE, &events, |events| {
        events.contains(&format!("also has backups of cluster {former}"))
    })?;
    let ready = [
        "get",
        "dataset",
        FROZEN,
        r#"-o=jsonpath={.status.conditions[?(@.type=="Ready")].message}"#,
    ];
    kubectl.until("another list is refused", PATIENCE, &ready, |message| {
        message.contains("not that of frozenDigest")
    })?;
    delete_all(trial)?;

    let manifest = cluster
        .example("restoreFrom:")?
        .replace("quota: 100Gi", "quota: 2Gi, minFreePercent: 0");
    kubectl.apply(&manifest)?;
    apply_datasets(trial, Some(&digest))?;
    cluster.says("Stalled", "RecoveryFailed")?;
    kubectl.apply(&manifest.replace(EXAMPLE_ID, &former))?;
    cluster.follow("wait cachecluster", &[])?;
    cluster.says("Degraded", "from the backup")?;
    trial.ready("default", FROZEN)?;
    let seen = trial.script(FROZEN, node, "ls /data")?
        + &trial.script(
            NAME,
            node,
            "stat -c %a /data/big; ls /data/dir; chmod 640 /data/big",
        )?;
    ensure!(
        seen == "f000\nf001\n600\nf000\nf001\nlater\n",
        "the new cluster shows {seen:?}"
    );
    cluster.release()?;

    trial.delete("default", &["pod/rebuilt-master-1"])?;
    let mode = trial.script(NAME, node, "stat -c %a /data/big")?;
    ensure!(
        mode == "640\n",
        "restoreFrom has acted again: the mode is {mode}"
    );
    delete_all(trial)?;
    trial.delete("default", &["secret", NAME])?;
    Ok("an empty cluster names the backups and refuses another list; with restoreFrom, list and modes are back".to_owned())
}

/// One that is written, and a frozen one that must have `digest`.
fn apply_datasets(trial: &Trial, digest: Option<&str>) -> anyhow::Result<()> {
    trial.dataset_with_write(NAME, NAME, NAME, "{mode: through}")?;
    let mount = json!({
        "uri": "s3://rebuilt/set/dir", "frozen": "v1", "frozenDigest": digest,
        "options": {"endpoint": "http://minio.default:9000", "pathStyle": true}, "auth": {"secretRef": {"name": "minio-credentials"}},
    });
    let spec = json!({"clusterRef": {"name": NAME}, "mounts": [mount]});
    let dataset = json!({"apiVersion": "forebay.io/v1alpha1", "kind": "Dataset", "metadata": {"name": FROZEN}, "spec": spec});
    trial.kubectl.apply(&dataset.to_string())
}

fn delete_all(trial: &Trial) -> anyhow::Result<()> {
    trial.delete("default", &["dataset", NAME, FROZEN])?;
    trial.delete("default", &["cachecluster", NAME, "--cascade=foreground"])
}
