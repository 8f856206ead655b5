//! A pod writes to a Dataset.

use super::writer::Writer;
use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    trial.data("writing", 1 << 20, 3)?;
    trial.cluster("writing")?;
    trial.dataset(
        "default",
        "writing",
        "writing",
        "writing",
        "minio-credentials",
    )?;
    trial.ready("default", "writing")?;
    // The read-only claim is replaced.
    let write = r#"{"spec":{"write":{"mode":"through"}}}"#;
    kubectl.run(&["patch", "dataset/writing", "--type=merge", "-p", write])?;
    let modes = ["get", "pvc/writing", "-o", "jsonpath={.status.accessModes}"];
    kubectl.until("the claim can be written", PATIENCE, &modes, |modes| {
        modes.contains("ReadWriteMany")
    })?;
    trial.ready("default", "writing")?;
    let (first, last) = (&trial.nodes[0], &trial.nodes[trial.nodes.len() - 1]);
    let writer = Writer::start(trial, "writing", first, 0.0)?;
    let writes_on = || writer.writes_on();
    writes_on()?;
    let mut killed = 0;
    if let Some(cluster) = &trial.throw_away {
        for what in ["node", "worker", "master"] {
            let what = format!("/usr/bin/forebay {what}");
            for node in &trial.nodes {
                killed += cluster.kill(node, &what)?;
            }
            writes_on()?;
        }
    }
    let system = ["-n", "forebay-system", "daemonset/forebay-node"];
    kubectl.run(&[&["rollout", "restart"], &system[..]].concat())?;
    kubectl.run(&[&["rollout", "status", "--timeout=120s"], &system[..]].concat())?;
    writes_on()?;
    let pods = "app.kubernetes.io/instance=writing";
    kubectl.run(&["delete", "pod", "-l", pods, "--timeout=60s"])?;
    writes_on()?;
    let written = writer.finish(last)?;
    edit_in_place(trial)?;
    kubectl.run(&["delete", "pod/writer", "--timeout=40s"])?;
    trial.delete("default", &["dataset/writing", "cachecluster/writing"])?;
    Ok(format!(
        "{written} files written, {killed} processes killed, all pods replaced: no error, no file lost"
    ))
}

/// The capabilities of the FUSE host suffice for files that belong to the worker.
fn edit_in_place(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let exec = |script| ["exec", "writer", "--", "sh", "-c", script];
    kubectl.run(&exec("dd if=/dev/zero of=/data/large bs=1M count=16"))?;
    kubectl.run(&exec("echo edited | dd of=/data/large conv=notrunc"))?;
    let stored = trial.bucket.get("/writing/set/large")?;
    ensure!(
        stored.starts_with("edited") && stored.len() == 16 << 20,
        "the bucket lacks the change"
    );
    Ok(())
}
