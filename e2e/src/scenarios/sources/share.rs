//! A claim as an under store. Its volume is a directory that all nodes have, and to which the kubelet applies `fsGroup`.

use super::{await_status, await_workers};
use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};
use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink},
    path::Path,
};

const EXAMPLE: &str = "examples/sources/share.yaml";

pub(crate) fn run(trial: &Trial) -> anyhow::Result<String> {
    if trial.throw_away.is_none() {
        return Ok("left out: needs nodes that share a directory".to_owned());
    }
    let (kubectl, share) = (&trial.kubectl, tempfile::tempdir()?);
    let (top, projects) = (share.path(), share.path().join("projects"));
    fs::create_dir(&projects)?;
    for dir in [top, &projects] {
        fs::set_permissions(dir, fs::Permissions::from_mode(0o777))?;
    }
    fs::write(top.join("outside"), "secret")?;
    fs::write(projects.join("file"), "data\n")?;
    let links = [
        ("inside", "file"),
        ("beside", "../outside"),
        ("key", "/etc/forebay/seal/key"),
        ("keys", "../../../../etc/forebay"),
    ];
    for (name, target) in links {
        symlink(target, projects.join(name))?;
    }
    claim(trial, top)?;
    kubectl.run(&["apply", "-f", EXAMPLE])?;
    trial.ready("default", "projects")?;
    await_workers(trial, "share")?;
    let seen = trial.script(
        "projects",
        &trial.nodes[0],
        "cd /data; ls; cat inside; mkdir d; echo new >d/a; mv d/a d/b; mv d e",
    )?;
    ensure!(
        seen == "file\ninside\ndata\n" && fs::read(projects.join("e/b"))? == b"new\n",
        "{seen}"
    );
    ensure!(
        fs::metadata(top.join("outside"))?.gid() == 0,
        "the kubelet has changed the group of the share"
    );
    refusals(trial)?;

    for (name, _) in links {
        fs::remove_file(projects.join(name))?;
    }
    trial.bucket.make("share")?;
    kubectl.apply(&(fs::read_to_string(EXAMPLE)? + r"
    secondary: {uri: s3://share/set, options: {endpoint: 'http://minio.default:9000'}, auth: {secretRef: {name: minio-credentials}}}
    move: {to: secondary, deleteSourceAfter: 0s}
"))?;
    await_status(
        trial,
        "dataset/projects",
        "move[0]['state','copiedFiles','keptSources']",
        "Complete 2 0",
    )?;
    ensure!(
        trial.bucket.get("/share/set/e/b")? == "new\n" && !projects.join("e/b").exists(),
        "the file was not moved"
    );
    for node in &trial.nodes {
        ensure!(
            trial.script("projects", node, "cat /data/file /data/e/b")? == "data\nnew\n",
            "other bytes on {node}"
        );
    }
    trial.delete("default", &["-f", EXAMPLE])?;
    trial.delete("default", &["pvc/share", "pv/share"])?;
    Ok("three links that lead out are hidden; files were written, renamed and moved; the share has kept its owners".to_owned())
}

fn claim(trial: &Trial, path: &Path) -> anyhow::Result<()> {
    trial.kubectl.apply(&format!(r"
apiVersion: v1
kind: PersistentVolume
metadata: {{name: share}}
spec:
  accessModes: [ReadWriteMany]
  capacity: {{storage: 1Gi}}
  local: {{path: {}}}
  nodeAffinity: {{required: {{nodeSelectorTerms: [{{matchExpressions: [{{key: kubernetes.io/os, operator: Exists}}]}}]}}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: share}}
spec: {{accessModes: [ReadWriteMany], storageClassName: '', volumeName: share, resources: {{requests: {{storage: 1Gi}}}}}}
", path.display()))
}

fn refusals(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    kubectl.run(&["create", "namespace", "no-share"])?;
    let apply = |uri: &str| {
        kubectl.apply(&format!(
            r"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {{name: other, namespace: no-share}}
spec: {{clusterRef: {{name: share, namespace: default}}, mounts: [{{uri: '{uri}'}}]}}
"
        ))
    };
    let above = apply("pvc://share/../../../etc");
    ensure!(
        above
            .as_ref()
            .is_err_and(|why| why.to_string().contains("spec.mounts[0].uri")),
        "{above:?}"
    );
    apply("pvc://share/projects")?;
    kubectl.until(
        "the claim is refused",
        PATIENCE,
        &[
            "get",
            "-n",
            "no-share",
            "dataset/other",
            "-o=jsonpath={.status.conditions}",
        ],
        |it| it.contains("has no claim share for namespace no-share"),
    )?;
    trial.delete("default", &["namespace/no-share"])
}
