//! This version is installed over the release before the last one. The operator and the FUSE hosts stop the rollout, and go on
//! once masters and workers run the last release.

use super::upgrade::{EARLIER, OBJECTS, apply, await_members, install};
use anyhow::{Context as _, ensure};
use forebay_testkit::kubernetes::{IMAGE, MANIFESTS, PATIENCE, Trial};
use std::path::Path;

/// From the manifests of a release to the image of the last one, which has the same name as its own.
const LAST_IMAGE: &str = "../../../0.5/forebay.tar";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let (big, _) = trial.data("read", 8 << 20, 20)?;
    trial.data("written", 1 << 20, 1)?;
    kubectl.apply(OBJECTS)?;
    trial.dataset("default", "read", "upgrade", "read", "minio-credentials")?;
    trial.ready("default", "read")?;
    await_members(trial, "upgrade", EARLIER)?;
    let readers = trial.readers("read", &big)?;

    apply(trial, MANIFESTS)?;
    let degraded = r#"jsonpath={.status.conditions[?(@.type=="Degraded")].message}"#;
    let degraded = ["get", "cachecluster/upgrade", "-o", degraded];
    let why = kubectl.until(
        "the operator says why it waits",
        PATIENCE,
        &degraded,
        |why| why.contains("is older than Forebay 0.5"),
    )?;
    let images = "jsonpath={.items[*].spec.template.spec.containers[0].image}";
    let images = kubectl.run(&[
        "get",
        "statefulset,daemonset",
        "-l",
        "app.kubernetes.io/instance=upgrade",
        "-o",
        images,
    ])?;
    ensure!(images == [EARLIER; 2].join(" "), "{images}");
    let hosts = "app.kubernetes.io/component=node";
    let logs = [
        "logs",
        "-n",
        "forebay-system",
        "-l",
        hosts,
        "-c",
        "fuse",
        "--tail=-1",
    ];
    kubectl.until("a FUSE host declines", 2 * PATIENCE, &logs, |log| {
        log.contains("declined to take a volume over")
    })?;
    let ready = [
        "get",
        "daemonset/forebay-node",
        "-n",
        "forebay-system",
        "-o",
        "jsonpath={.status.updatedNumberScheduled} {.status.numberUnavailable}",
    ];
    kubectl.until(
        "the rollout stops at one node",
        PATIENCE,
        &ready,
        |counts| counts == "1 1",
    )?;

    let cluster = trial
        .throw_away
        .as_ref()
        .context("no access to the nodes")?;
    cluster.import(
        &Path::new(&trial.manifests)
            .join(LAST_IMAGE)
            .canonicalize()?,
    )?;
    kubectl.run(&["delete", "pod", "-l", "app.kubernetes.io/instance=upgrade"])?;
    // The other FUSE host is still too old for the level.
    kubectl.run(&["delete", "pod", "-n", "forebay-system", "-l", hosts])?;
    await_members(trial, "upgrade", IMAGE)?;
    install(trial, MANIFESTS)?;
    for reader in &readers {
        reader.reads_on(PATIENCE)?;
    }
    Ok(why)
}
