//! Claims of a StorageClass get directories of their own.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};

const TEAM: &str = "nlp";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    trial.data("pad", 1 << 20, 2)?;
    trial.cluster("pad")?;
    trial.dataset("default", "pad", "pad", "pad", "minio-credentials")?;
    let open = format!(
        r#"{{"spec":{{"write":{{"mode":"through","quota":"1Gi"}},"provision":{{"namespaces":["{TEAM}"]}}}}}}"#
    );
    kubectl.run(&["patch", "dataset/pad", "--type=merge", "-p", &open])?;
    class(trial, "Retain")?;
    for namespace in [TEAM, "stranger"] {
        kubectl.run(&["create", "namespace", namespace])?;
        claim(trial, namespace, "run-1")?;
    }
    claim(trial, TEAM, "run-2")?;
    let events = [
        "get",
        "events",
        "-n",
        "stranger",
        "-o",
        "jsonpath={.items[*].reason}",
    ];
    kubectl.until("the stranger is refused", PATIENCE, &events, |reasons| {
        reasons.contains("NotGranted")
    })?;

    let said = pod(
        trial,
        "run-1",
        "ls -A /data | wc -l; echo first > /data/file; mkdir /data/dir",
    )?;
    ensure!(said.trim() == "0", "a new directory has {said} names");
    let stored = trial.bucket.get("/pad/set/nlp/run-1/file")?;
    ensure!(stored == "first\n", "the bucket has {stored:?}");
    let said = pod(
        trial,
        "run-2",
        "ls -A /data | wc -l; ls /data/.. | grep -c run-1 || true",
    )?;
    ensure!(said == "0\n0\n", "another claim sees {said:?}");

    audit(trial)?;
    expand(trial)?;
    limits(trial)?;

    // What was written outlives the claim, and belongs to the next one of its name.
    delete_claim(trial, "run-1")?;
    claim(trial, TEAM, "run-1")?;
    let said = pod(trial, "run-1", "cat /data/file")?;
    ensure!(said == "first\n", "the next claim sees {said:?}");

    reclaim(trial)?;

    for namespace in [TEAM, "stranger"] {
        trial.delete("default", &["namespace", namespace])?;
    }
    trial.delete("default", &["storageclass/checkpoints"])?;
    Ok("two claims of another namespace with a directory each, a third refused; one filled and expanded under its pod; Delete spares earlier files, and those of a deleted cluster".to_owned())
}

/// The leader says who has changed a file.
fn audit(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    pod(trial, "run-2", "cd /data; echo a > old; mv old new; rm new")?;
    let volume = kubectl.run(&[
        "get",
        "pvc/run-2",
        "-n",
        TEAM,
        "-o=jsonpath={.metadata.uid}",
    ])?;
    let log = kubectl.run(&["logs", "pad-master-1"])?;
    let directory = "/default/pad/nlp/run-2";
    for (action, object) in [
        ("write", format!("{directory}/old")),
        ("rename", format!("{directory}/old to {directory}/new")),
        ("delete", format!("{directory}/new")),
    ] {
        let who = format!(r#"who="user 1234 of volume {volume} on node "#);
        let what = format!(r#"action="{action}" object="{object}" outcome="done""#);
        let is_logged = log
            .lines()
            .any(|line| line.contains(&who) && line.contains(&what));
        ensure!(is_logged, "no line has {what}: {log}");
    }
    Ok(())
}

/// A claim counts against its own namespace, whose users see that.
fn limits(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let limit = |limits: &str| {
        let patch = format!(r#"{{"spec": {{"limits": {limits}}}}}"#);
        kubectl.run(&["patch", "cachecluster/pad", "--type=merge", "-p", &patch])
    };
    limit(r#"[{"namespace": "*", "files": 20}]"#)?;
    let said = pod(
        trial,
        "run-2",
        "n=0; while mkdir /data/d$n; do n=$((n + 1)); sleep 0.2; done",
    )?;
    ensure!(said.contains("uota exceeded"), "the pod says {said}");
    kubectl.until(
        "the claim has an event",
        PATIENCE,
        &["get", "events", "-n", TEAM],
        |events| events.contains("namespace nlp has reached its limit of files"),
    )?;
    let owner = kubectl.run(&["get", "dataset/pad", "-o=jsonpath={.status.conditions}"])?;
    ensure!(!owner.contains("LimitReached"), "the Dataset has {owner}");

    let usage = kubectl.plugin(&["usage", "-n", TEAM])?;
    let is_limit =
        |line: &str| line.starts_with(TEAM) && line.contains("files") && line.ends_with("100 %");
    ensure!(
        usage.contains("nlp/run-2") && usage.lines().any(is_limit),
        "the team sees {usage}"
    );
    let found = kubectl.plugin(&["find", "-n", TEAM, "run-1", "--type=f"])?;
    ensure!(
        found.starts_with("/default/pad/nlp/run-1/file\n"),
        "it finds {found}"
    );
    let other = kubectl.plugin(&["find", "-n", TEAM, "/default/pad"])?;
    ensure!(!other.contains("/default/pad/big"), "it finds {other}");
    limit("null").map(drop)
}

/// `reclaimPolicy: Delete` deletes only what a claim has written, and only while its cluster stays. Deletes that.
fn reclaim(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    delete_claim(trial, "run-1")?;
    delete_claim(trial, "run-2")?;
    trial.delete("default", &["storageclass/checkpoints"])?;
    class(trial, "Delete")?;
    for name in ["run-1", "new", "home"] {
        claim(trial, TEAM, name)?;
        pod(trial, name, "echo mine > /data/mine")?;
    }
    let events = kubectl.run(&["get", "events", "-n", TEAM])?;
    ensure!(events.contains("DirectoryNotEmpty"), "{events}");
    delete_claim(trial, "run-1")?;
    delete_claim(trial, "new")?;
    let owners = ["cachecluster/pad", "dataset/pad"];
    trial.delete("default", &[&owners[..], &["--wait=false"]].concat())?;
    kubectl.wait(&["dataset/pad"], "condition=DeletionBlocked", PATIENCE)?;
    delete_claim(trial, "home")?;
    trial.delete("default", &[&owners[..], &["--ignore-not-found"]].concat())?;
    let mut keys = trial.bucket.keys("pad", "set/nlp/")?;
    keys.retain(|key| key.ends_with("/mine"));
    let expected = ["set/nlp/home/mine", "set/nlp/run-1/mine"];
    ensure!(keys == expected, "the bucket has {keys:?}");
    Ok(())
}

fn class(trial: &Trial, reclaim_policy: &str) -> anyhow::Result<()> {
    trial.kubectl.apply(&format!(
        r"
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{name: checkpoints}}
provisioner: csi.forebay.io
allowVolumeExpansion: true
reclaimPolicy: {reclaim_policy}
parameters: {{dataset: default/pad}}
"
    ))
}

/// Deletes a claim of the team, and waits until its volume is gone.
fn delete_claim(trial: &Trial, name: &str) -> anyhow::Result<()> {
    trial.delete(TEAM, &["pvc", name])?;
    let volumes = ["get", "pv", "-o", "jsonpath={.items[*].spec.claimRef.name}"];
    let is_gone = |claims: &str| claims.split_whitespace().all(|claim| claim != name);
    let gone = trial
        .kubectl
        .until("its volume is gone", PATIENCE, &volumes, is_gone);
    gone.map(drop)
}

/// A pod fills its claim, and continues when that is expanded.
fn expand(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let write = "dd if=/dev/zero of=/data/file bs=1M count=6";
    let script = format!("df -Pk /data; until {write}; do sleep 1; done; df -Pk /data");
    start(trial, "run-2", &script)?;
    kubectl.run(&[
        "wait",
        "pod/writer",
        "-n",
        TEAM,
        "--for=condition=Ready",
        "--timeout=120s",
    ])?;
    kubectl.until(
        "the claim is full",
        PATIENCE,
        &["logs", "writer", "-n", TEAM],
        |log| log.contains("uota exceeded"),
    )?;
    let more = r#"{"spec":{"resources":{"requests":{"storage":"8Mi"}}}}"#;
    kubectl.run(&["patch", "pvc/run-2", "-n", TEAM, "-p", more])?;
    let capacity = [
        "get",
        "pvc/run-2",
        "-n",
        TEAM,
        "-o",
        "jsonpath={.status.capacity.storage}",
    ];
    kubectl.until("the claim is expanded", PATIENCE, &capacity, |size| {
        size == "8Mi"
    })?;
    let log = finish(trial)?;
    let rows = log.lines().filter(|line| line.ends_with(" /data"));
    let sizes = rows.filter_map(|row| row.split_whitespace().nth(1));
    ensure!(sizes.eq(["4096", "8192"]), "df shows other sizes: {log}");
    let reasons = kubectl.run(&[
        "get",
        "events",
        "-n",
        TEAM,
        "-o",
        "jsonpath={.items[*].reason}",
    ])?;
    ensure!(!reasons.contains("ResizeFailed"), "events: {reasons}");
    Ok(())
}

fn claim(trial: &Trial, namespace: &str, name: &str) -> anyhow::Result<()> {
    trial.kubectl.apply(&format!(
        r"
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: {name}, namespace: {namespace}}}
spec:
  storageClassName: checkpoints
  accessModes: [ReadWriteMany]
  resources: {{requests: {{storage: 4Mi}}}}
"
    ))
}

/// Runs a script in a pod of the team that has a claim at `/data`, as an ordinary user; returns what it prints.
fn pod(trial: &Trial, claim: &str, script: &str) -> anyhow::Result<String> {
    start(trial, claim, script)?;
    finish(trial)
}

fn start(trial: &Trial, claim: &str, script: &str) -> anyhow::Result<()> {
    trial.kubectl.apply(&format!(
        r"
apiVersion: v1
kind: Pod
metadata: {{name: writer, namespace: {TEAM}}}
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  securityContext: {{runAsUser: 1234}}
  containers:
  - name: writer
    image: local/busybox:1
    imagePullPolicy: IfNotPresent
    command: [sh, -c, '{script}']
    volumeMounts: [{{name: data, mountPath: /data}}]
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: {claim}}}}}]
"
    ))
}

/// Waits for the pod, deletes it, and returns its log.
fn finish(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let phase = [
        "get",
        "pod/writer",
        "-n",
        TEAM,
        "-o",
        "jsonpath={.status.phase}",
    ];
    let ended = kubectl.until("the pod ends", PATIENCE, &phase, |phase| {
        ["Succeeded", "Failed"].contains(&phase.trim())
    })?;
    let said = kubectl.run(&["logs", "writer", "-n", TEAM])?;
    kubectl.run(&["delete", "pod/writer", "-n", TEAM, "--timeout=60s"])?;
    ensure!(ended.trim() == "Succeeded", "the pod failed: {said}");
    Ok(said)
}
