//! A pod writes to a Dataset.

use super::writer::Writer;
use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let (big, bytes) = trial.data("writing", 1 << 20, 3)?;
    trial.cluster("writing")?;
    trial.dataset(
        "default",
        "writing",
        "writing",
        "writing",
        "minio-credentials",
    )?;
    trial.ready("default", "writing")?;
    add_write(trial, &big, bytes)?;
    let first = &trial.nodes[0];
    let last = &trial.nodes[trial.nodes.len() - 1];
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

/// The read-only claim serves new pods until its last one has ended, and is replaced then.
fn add_write(trial: &Trial, big: &str, bytes: u64) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let readers = trial.readers("writing", big)?;
    let write = r#"{"spec":{"write":{"mode":"through"}}}"#;
    kubectl.run(&["patch", "dataset/writing", "--type=merge", "-p", write])?;
    let reason = r#"-o=jsonpath={.status.conditions[?(@.type=="Progressing")].reason}"#;
    let get = ["get", "dataset/writing", reason];
    kubectl.until("the edit waits", PATIENCE, &get, |it| {
        it == "VolumeReplaced"
    })?;
    ensure!(
        trial.read_all("writing")? == bytes,
        "a new pod misses files"
    );
    for reader in readers {
        reader.reads_on(PATIENCE)?;
        reader.delete()?;
    }
    trial.ready("default", "writing")?;
    let modes = kubectl.run(&["get", "pvc/writing", "-o=jsonpath={.status.accessModes}"])?;
    ensure!(modes.contains("ReadWriteMany"), "the claim is {modes}");
    Ok(())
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
