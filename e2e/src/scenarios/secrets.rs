//! A wrong Secret, then the right one.

use forebay_testkit::kubernetes::{PATIENCE, Trial, bucket, secret};
use std::time::{Duration, Instant};

/// How soon a person must see what is wrong, and that it is mended.
const SOON: Duration = Duration::from_secs(10);

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let (big, _) = trial.data("secret", 1 << 20, 3)?;
    trial.kubectl.apply(&secret("changing", "wrong-password"))?;
    trial.cluster("secret")?;
    trial
        .kubectl
        .wait(&["cachecluster/secret"], "condition=Ready", PATIENCE)?;
    trial.dataset("default", "secret", "secret", "secret", "changing")?;
    let reason = [
        "get",
        "dataset/secret",
        "-o",
        "jsonpath={.status.conditions[?(@.type==\"Ready\")].reason}",
    ];
    let begun = Instant::now();
    let told = trial
        .kubectl
        .until("the Dataset says what is wrong", SOON, &reason, |reason| {
            reason == "AccessDenied"
        })?;
    let said = begun.elapsed();
    tell_a_pod(trial)?;
    trial.kubectl.apply(&secret("changing", bucket::PASSWORD))?;
    let begun = Instant::now();
    let limit = SOON + Duration::from_secs(5);
    trial
        .kubectl
        .wait(&["dataset/secret"], "condition=Ready", limit)?;
    let mended = begun.elapsed();
    let readers = trial.readers("secret", &big)?;
    for reader in readers {
        reader.reads_on(PATIENCE)?;
        reader.delete()?;
    }
    trial.delete(
        "default",
        &["dataset/secret", "cachecluster/secret", "secret/changing"],
    )?;
    Ok(format!(
        "{told} after {:.1} s, ready {:.1} s after the right one",
        said.as_secs_f64(),
        mended.as_secs_f64()
    ))
}

/// A pod that cannot start gets the reason of its Dataset.
fn tell_a_pod(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    kubectl.apply(
        r"
apiVersion: v1
kind: Pod
metadata: {name: early}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: reader
    image: local/busybox:1
    imagePullPolicy: IfNotPresent
    volumeMounts: [{name: data, mountPath: /data}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: secret}}]
",
    )?;
    let events = [
        "get",
        "events",
        "--field-selector=involvedObject.name=early",
    ];
    kubectl.until("the pod is told", PATIENCE, &events, |events| {
        events.contains("Dataset default/secret is not ready (AccessDenied)")
    })?;
    trial.delete("default", &["pod/early"])
}
