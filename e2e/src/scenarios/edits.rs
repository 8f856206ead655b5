//! A Dataset is edited while pods read.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial, bucket, secret};
use std::time::Duration;

/// The Dataset: what stays at `/`, and a second bucket somewhere.
fn dataset(endpoint: &str, path: &str) -> String {
    dataset_of("s3://edits/set", endpoint, path)
}

/// The Dataset with another store at `/`.
fn dataset_of(uri: &str, endpoint: &str, path: &str) -> String {
    format!(
        r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {{name: edits, namespace: default}}
spec:
  clusterRef: {{name: edits, namespace: default}}
  mounts:
  - uri: {uri}
    options: {{endpoint: "{endpoint}", pathStyle: true}}
    auth: {{secretRef: {{name: edited}}}}
  - path: {path}
    uri: s3://edits-more
    options: {{endpoint: "{endpoint}", pathStyle: true}}
    auth: {{secretRef: {{name: edited}}}}
"#
    )
}

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let (big, _) = trial.data("edits", 16 << 20, 20)?;
    let right = secret("edited", bucket::PASSWORD);
    kubectl.apply(&right)?;
    trial.cluster("edits")?;
    let endpoint = "http://minio.default:9000";
    trial.dataset("default", "edits", "edits", "edits", "edited")?;
    trial.ready("default", "edits")?;
    let readers = trial.readers("edits", &big)?;
    let read_on = || -> anyhow::Result<()> {
        for reader in &readers {
            reader.reads_on(PATIENCE)?;
        }
        Ok(())
    };
    let degraded = [
        "get",
        "dataset/edits",
        "-o",
        "jsonpath={.status.conditions[?(@.type==\"Ready\")].reason}/{.status.conditions[?(@.type==\"Degraded\")].reason}",
    ];
    let says = |wanted: &str| {
        let what = format!("the Dataset says {wanted}");
        kubectl.until(&what, PATIENCE, &degraded, |said| said == wanted)
    };
    read_on()?;
    // A path more, whose bucket is missing; then it is made.
    kubectl.apply(&dataset(endpoint, "/passing/a"))?;
    says("StoreNotFound/NotReady")?;
    read_on()?;
    trial.bucket.make("edits-more")?;
    trial.bucket.fill("/edits-more/file", 1, 10_000)?;
    says("Readable/Healthy")?;
    let sees = |path: &str| -> anyhow::Result<()> {
        for reader in &readers {
            reader.sees_within(PATIENCE, |files| {
                let passing: Vec<_> = files.iter().filter(|f| f.contains("/passing/")).collect();
                passing == [&path]
            })?;
        }
        Ok(())
    };
    sees("/data/passing/a/file")?;
    // Another path.
    kubectl.apply(&dataset(endpoint, "/passing/b"))?;
    sees("/data/passing/b/file")?;
    read_on()?;
    // Another option: the same store by another name.
    kubectl.apply(&dataset("http://minio.default.svc:9000", "/passing/b"))?;
    kubectl.wait(&["dataset/edits"], "condition=Progressing=False", PATIENCE)?;
    says("Readable/Healthy")?;
    read_on()?;
    // A Secret that is wrong, and the right one.
    kubectl.apply(&secret("edited", "wrong-password"))?;
    says("Readable/AccessDenied")?;
    let waited = kubectl.wait(
        &["dataset/edits"],
        "condition=Ready",
        Duration::from_secs(1),
    );
    ensure!(
        waited.is_err(),
        "it is Ready although the workers have the old key"
    );
    read_on()?;
    kubectl.apply(&right)?;
    trial.ready("default", "edits")?;
    says("Readable/Healthy")?;
    sees("/data/passing/b/file")?;
    read_on()?;
    // A store that does not exist: the former one stays until it does, and then goes at once.
    kubectl.apply(&dataset_of("s3://edits-new/set", endpoint, "/passing/b"))?;
    says("Readable/StoreNotFound")?;
    for _ in 0..3 {
        read_on()?;
    }
    sees("/data/passing/b/file")?;
    trial.bucket.make("edits-new")?;
    trial.bucket.fill("/edits-new/set/new", 1, 10_000)?;
    says("Readable/Healthy")?;
    for reader in &readers {
        reader.sees_within(PATIENCE, |files| {
            files.iter().any(|f| f.starts_with("/data/new"))
        })?;
    }
    sees("/data/passing/b/file")?;
    let nodes = readers.len();
    ensure!(nodes > 0, "nobody has read");
    for reader in readers {
        reader.delete()?;
    }
    trial.delete(
        "default",
        &["dataset/edits", "cachecluster/edits", "secret/edited"],
    )?;
    Ok(format!(
        "path, option, Secret and store changed, buckets that came later; pods on {nodes} nodes read on"
    ))
}
