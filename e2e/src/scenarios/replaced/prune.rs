//! Objects that are in use are deleted, as Argo CD prunes them. Then the whole application is.

use super::team::{Team, cluster_spec, dataset_spec, pod_spec};
use anyhow::ensure;
use forebay_testkit::kubernetes::Trial;
use std::time::Instant;

/// Prints the number of each file that it has closed, and ends at the first failure.
const WRITE: &str = "n=0; while n=$((n+1)); echo $n | dd of=/data/$n conv=fsync 2> /dev/null; do echo $n; sleep 0.3; done; \
    echo FAILED; sleep 1h";

pub(crate) fn run(trial: &Trial) -> anyhow::Result<String> {
    let team = Team::create(trial, "prune")?;
    trial.bucket.make("prune")?;
    team.apply("CacheCluster", "default", &cluster_spec())?;
    team.apply("Dataset", "out", &dataset_spec("prune/out", Some("back")))?;
    team.has_workers()?;
    team.apply("Pod", "writer", &pod_spec("out", WRITE))?;
    writes_on(team)?;
    let parts = || {
        team.run(&[
            "get",
            "pods,secrets,pvc,services,daemonsets,statefulsets",
            "-o=jsonpath={..metadata.uid} {..deletionTimestamp}",
        ])
    };
    let before = parts()?;
    let delete = |object: &str, cascade: &str| {
        team.run(&[
            "delete",
            object,
            "--wait=false",
            &format!("--cascade={cascade}"),
        ])
    };

    let refused = delete("cachecluster/default", "foreground");
    ensure!(
        format!("{refused:?}").contains("Datasets use this CacheCluster"),
        "{refused:?}"
    );
    for (object, cascade) in [
        ("cachecluster/default", "background"),
        ("dataset/out", "foreground"),
    ] {
        delete(object, cascade)?;
        team.says(object, "DeletionBlocked", "InUse")?;
        writes_on(team)?;
    }
    team.pod("restarted", "out")?;
    team.run(&["delete", "pod/restarted"])?;
    let closed = writes_on(team)?;
    ensure!(parts()? == before, "parts were deleted or replaced");

    let begun = Instant::now();
    delete("pod/writer", "foreground")?;
    team.until(
        "the application is gone",
        &["get", "forebay,pods,pvc", "-o=name"],
        str::is_empty,
    )?;
    let took = begun.elapsed().as_secs();
    for number in closed.lines() {
        let stored = trial.bucket.get(&format!("/prune/out/{number}"))?;
        ensure!(stored.trim() == number, "file {number} has {stored:?}");
    }
    team.remove()?;
    Ok(format!(
        "no part was touched while a pod wrote; all was gone {took} s after that pod, and every file stored"
    ))
}

/// Waits for ten more files, and returns the numbers of all.
fn writes_on(team: Team<'_>) -> anyhow::Result<String> {
    let logs = ["logs", "writer"];
    let before = team.run(&logs).unwrap_or_default().lines().count();
    let log = team.until("the pod writes on", &logs, |log| {
        log.contains("FAILED") || log.lines().count() > before + 10
    })?;
    ensure!(!log.contains("FAILED"), "a write has failed");
    Ok(log)
}
