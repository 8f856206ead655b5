//! Namespaces come back from a backup of Kubernetes, with new uids and without owners.

use super::{
    team::{Team, cluster_spec, dataset_spec},
    velero::Backup,
};
use anyhow::ensure;
use forebay_testkit::kubernetes::Trial;
use serde_json::json;

const CLUSTER: &str = "cachecluster/default";
const LEFT_OUT: &str = "left out: needs access to the disks of nodes";

/// A cluster with the Datasets `out` and `other`, each with a pod of its name and a file.
fn fill(team: Team<'_>, masters: u8) -> anyhow::Result<()> {
    team.trial.bucket.make(team.name)?;
    let mut spec = cluster_spec();
    spec["masters"]["replicas"] = json!(masters);
    team.apply("CacheCluster", "default", &spec)?;
    for name in ["out", "other"] {
        team.apply(
            "Dataset",
            name,
            &dataset_spec(&format!("{}/{name}", team.name), Some("through")),
        )?;
    }
    team.has_workers()?;
    team.shows(CLUSTER, ".status.masters.ready", &masters.to_string())?;
    for name in ["out", "other"] {
        team.pod(name, name)?;
        team.shell(
            name,
            "umask 077; echo first > /data/file; echo kept > /data/kept",
        )?;
    }
    Ok(())
}

/// Waits until the masters have gone on from a restored disk, as a cluster other than `former`.
fn starts_an_era(team: Team<'_>, former: &str) -> anyhow::Result<()> {
    team.says(CLUSTER, "Degraded", "the restored disk of master")?;
    let id = team.field(CLUSTER, ".status.masters.clusterId")?;
    ensure!(
        id != former,
        "the restored cluster has the ID of the original"
    );
    team.ready("dataset/out")?;
    team.ready("pod/out")
}

/// Three masters come back from snapshots that are older than some writes. One Dataset has another URI.
pub(crate) fn of_everything(trial: &Trial) -> anyhow::Result<String> {
    let Some(nodes) = &trial.throw_away else {
        return Ok(LEFT_OUT.to_owned());
    };
    let team = Team::create(trial, "restore")?;
    fill(team, 3)?;
    let former = team.field(CLUSTER, ".status.masters.clusterId")?;
    let mut backup = Backup::take(team, nodes)?;
    team.shell("out", "echo later > /data/file; echo new > /data/new")?;
    team.remove()?;

    backup.object("Dataset", "other")?["spec"]["mounts"][0]["uri"] =
        json!("s3://restore/elsewhere");
    backup.restore(team)?;
    starts_an_era(team, &former)?;
    team.expect(
        "out",
        "cd /data; cat file new kept; stat -c %a kept",
        "later\nnew\nkept\n600",
    )?;
    team.shell("out", "echo last > /data/last")?;
    team.expect("out", "cd /data; cat file new last", "later\nnew\nlast")?;
    team.ready("pod/other")?;
    team.expect("other", "ls /data; echo moved > /data/file", "")?;
    for (key, expected) in [
        ("out/last", "last\n"),
        ("other/file", "first\n"),
        ("elsewhere/file", "moved\n"),
    ] {
        let stored = trial.bucket.get(&format!("/restore/{key}"))?;
        ensure!(stored == expected, "the bucket has {stored:?} as {key}");
    }
    team.shows(CLUSTER, ".status.masters.ready", "3")?;
    team.remove()?;
    Ok("restored pods see later writes and earlier modes; a Dataset with another URI shows only that".to_owned())
}

/// A namespace is restored under another name, while the original runs.
pub(crate) fn beside_the_original(trial: &Trial) -> anyhow::Result<String> {
    let Some(nodes) = &trial.throw_away else {
        return Ok(LEFT_OUT.to_owned());
    };
    let original = Team::create(trial, "original")?;
    fill(original, 1)?;
    let volume = format!("pv/{}", original.field("pvc/out", ".spec.volumeName")?);
    let parts = || {
        anyhow::Ok([
            original.field("pods", ".items[*].metadata.uid")?,
            original.field(&volume, ".metadata.uid")?,
        ])
    };
    let before = parts()?;

    let copy = Team {
        trial,
        name: "renamed",
    };
    Backup::take(original, nodes)?.restore(copy)?;
    copy.await_event("dataset/out", "VolumeNotAdopted")?;
    starts_an_era(copy, &original.field(CLUSTER, ".status.masters.clusterId")?)?;
    copy.expect("out", "cat /data/file; echo copy > /data/copy", "first")?;
    let key = |team: Team<'_>| team.field("secret/default-seal", ".data.key");
    ensure!(
        key(copy)? != key(original)?,
        "the two clusters share a seal key"
    );
    copy.remove()?;

    original.expect(
        "out",
        "echo more > /data/more; cat /data/file /data/more",
        "first\nmore",
    )?;
    ensure!(
        parts()? == before,
        "pods or the volume of the original were replaced"
    );
    original.says(CLUSTER, "Degraded", "Healthy")?;
    original.remove()?;
    Ok(
        "the copy has volumes, a key and an ID of its own; its deletion leaves the original alone"
            .to_owned(),
    )
}

/// The namespace of a tenant is restored: first without its grant, then with it.
pub(crate) fn of_claims(trial: &Trial) -> anyhow::Result<String> {
    let Some(nodes) = &trial.throw_away else {
        return Ok(LEFT_OUT.to_owned());
    };
    let owner = Team::create(trial, "landlord")?;
    trial.bucket.make("landlord")?;
    owner.apply("CacheCluster", "default", &cluster_spec())?;
    let grant = |namespace: &str| {
        let mut spec = dataset_spec("landlord/homes", Some("through"));
        for field in ["access", "provision"] {
            spec[field] = json!({"namespaces": [namespace]});
        }
        owner.apply("Dataset", "homes", &spec)
    };
    grant("lodger")?;
    trial.kubectl.apply(
        r"
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: landlord}
provisioner: csi.forebay.io
reclaimPolicy: Retain
parameters: {dataset: landlord/homes}
",
    )?;
    let tenant = Team::create(trial, "lodger")?;
    let size = json!({"requests": {"storage": "1Gi"}});
    let home = json!({"storageClassName": "landlord", "accessModes": ["ReadWriteMany"], "resources": size});
    tenant.apply("PersistentVolumeClaim", "home", &home)?;
    owner.has_workers()?;
    tenant.pod("home", "home")?;
    tenant.shell("home", "echo mine > /data/file")?;
    let volume = format!("pv/{}", tenant.field("pvc/home", ".spec.volumeName")?);
    let mut backup = Backup::take(tenant, nodes)?;
    // The ticket of the former node outlasts its pod for a moment.
    let former = tenant.field("pod/home", ".spec.nodeName")?;
    let other = trial.nodes.iter().find(|node| **node != former);
    backup.object("Pod", "home")?["spec"]["nodeSelector"] =
        json!({"kubernetes.io/hostname": other});
    tenant.remove()?;
    tenant.until(
        "the volume is gone",
        &["get", &volume, "--ignore-not-found"],
        str::is_empty,
    )?;

    grant("another")?;
    backup.restore(tenant)?;
    tenant.await_event("pvc/home", "NotGranted")?;
    tenant.await_event("pod/home", "FailedMount")?;
    let state = tenant.field(&volume, ".metadata.deletionTimestamp")?;
    ensure!(state.is_empty(), "the restored volume is being deleted");
    ensure!(
        tenant.field("pod/home", ".status.phase")? == "Pending",
        "a pod runs without a grant"
    );

    grant("lodger")?;
    tenant.ready("pod/home")?;
    tenant.expect(
        "home",
        "echo more >> /data/file; cat /data/file",
        "mine\nmore",
    )?;
    tenant.remove()?;
    trial.delete("default", &["storageclass/landlord"])?;
    owner.remove()?;
    Ok(
        "without a grant, the volume stays and serves nobody; with it, the pod has its files"
            .to_owned(),
    )
}
