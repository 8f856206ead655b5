//! A gated pod starts on the input that the bucket has, and not on a mistyped prefix.

use super::{await_status, example};
use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};

/// Runs on the CacheCluster and the bucket `name`.
pub(super) fn run(trial: &Trial, name: &str) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let manifest = |prefix: &str| {
        let manifest = example("gated-job", name)?.replace("{name: gated}", "{name: input}");
        let manifest = manifest
            .replace(
                "clusterRef: {name: input}",
                &format!("clusterRef: {{name: {name}}}"),
            )
            .replace("warmup: gated", "warmup: input")
            .replace("claimName: gated", "claimName: input");
        anyhow::Ok(manifest.replace("/set", prefix))
    };
    let await_reason = |object: &str, condition: &str, reason: &str| {
        let field = format!("conditions[?(@.type==\"{condition}\")].reason");
        await_status(trial, object, &field, reason)
    };
    let job_reads = |bytes: &str| {
        kubectl.wait(&["job/input"], "condition=Complete", 2 * PATIENCE)?;
        let read = kubectl.run(&["logs", "job/input"])?;
        ensure!(read.trim() == bytes, "the job has read {read} bytes");
        trial.delete("default", &["job/input", "--cascade=foreground"])
    };
    let store = |key: &str, size| trial.bucket.fill(&format!("/{name}/input/{key}"), 1, size);

    store("first", 10)?;
    kubectl.apply(&manifest("/imput")?)?;
    await_reason("dataset/input", "Degraded", "NoObjects")?;
    await_reason("warmup/input", "Complete", "NoFiles")?;
    await_status(trial, "warmup/input", "waitingPods", "1")?;
    kubectl.apply(&manifest("/input")?)?;
    job_reads("10")?;

    store("second", 20)?;
    kubectl.apply(&manifest("/input")?)?;
    job_reads("30")?;
    await_status(trial, "warmup/input", "run.files.done", "2")?;

    let waiting =
        manifest("/input")?.replace("  gateTimeout:", "  waitFor: _SUCCESS\n  gateTimeout:");
    kubectl.apply(&waiting)?;
    await_reason("warmup/input", "Ready", "WaitingForFile")?;
    await_status(trial, "warmup/input", "waitingPods", "1")?;
    store("third", 40)?;
    store("_SUCCESS", 0)?;
    job_reads("70")?;

    let mistyped = format!(
        r#"[{{"op": "replace", "path": "/spec/mounts/0/uri", "value": "s3://{name}/imput"}}]"#
    );
    kubectl.run(&["patch", "dataset/input", "--type=json", "-p", &mistyped])?;
    await_reason("dataset/input", "Stalled", "StoreNotFound")?;
    await_status(
        trial,
        "dataset/input",
        "conditions",
        &format!("pods read s3://{name}/input"),
    )?;
    trial.delete("default", &["warmup/input", "dataset/input"])
}
