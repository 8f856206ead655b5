//! Changes in the bucket show once the sync interval has passed.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial, bucket};
use std::{thread::sleep, time::Duration};

const INTERVAL: Duration = Duration::from_secs(15);

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    trial.data("fresh", 1 << 20, 3)?;
    trial.cluster("fresh")?;
    trial.kubectl.apply(&format!(
        r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {{name: fresh, namespace: default}}
spec:
  clusterRef: {{name: fresh}}
  mounts:
  - uri: s3://fresh/set
    sync: {}s
    strict: nowhere
    options: {{endpoint: "http://minio.default:9000", pathStyle: true}}
    auth: {{secretRef: {{name: minio-credentials}}}}
"#,
        INTERVAL.as_secs()
    ))?;
    trial.ready("default", "fresh")?;
    trial
        .kubectl
        .wait(&["cachecluster/fresh"], "condition=Ready", PATIENCE)?;
    // A pod lists and reads everything; then nobody looks for longer than the interval.
    trial.read_all("fresh")?;
    let replaced = trial.bucket.fill("/fresh/set/dir/f000", 77, 60_000)?;
    trial.bucket.fill("/fresh/set/dir/new", 78, 10_000)?;
    sleep(INTERVAL + Duration::from_secs(1));
    let seen = trial.script(
        "fresh",
        &trial.nodes[0],
        "ls /data/dir; sha256sum /data/dir/f000",
    )?;
    let words: Vec<&str> = seen.split_whitespace().collect();
    ensure!(
        words.starts_with(&["f000", "f001", "f002", "new"]),
        "the first listing of a new pod shows the past: {seen}"
    );
    ensure!(
        words.contains(&bucket::sha256(&replaced)?.as_str()),
        "a new pod does not read the present object: {seen}"
    );
    trial.delete("default", &["dataset/fresh", "cachecluster/fresh"])?;
    Ok(format!(
        "a new pod sees the bucket of {} s ago or later at its first look",
        INTERVAL.as_secs()
    ))
}
