//! The upgrade from a version without certificates, by the steps of `docs/operate/upgrade.md`, while pods read.

use anyhow::{Context as _, ensure};
use forebay_testkit::kubernetes::{IMAGE, MANIFESTS, PATIENCE, Reader, Trial};
use std::time::{Duration, Instant};

/// The documentation promises that clear text ends within this time.
const CLEAR_TEXT_ENDS: Duration = Duration::from_mins(7);
const OPERATOR: &str = "deployment/forebay-operator";
const MEMBERS: &str = "app.kubernetes.io/instance=old";

/// In the form that the earlier version accepts.
const OBJECTS: &str = r#"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: old, namespace: default}
spec:
  masters: {replicas: 3}
  workers:
  - name: default
    tiers: [{medium: SSD, quota: 2Gi, hostPath: /var/lib/forebay, minFreePercent: 0}]
---
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: old, namespace: default}
spec:
  clusterRef: {name: old}
  mounts:
  - uri: s3://old/set
    options: {endpoint: "http://minio.default:9000", pathStyle: true}
    secretRef: {name: minio-credentials}
    sync: 1s
"#;

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let (big, _) = trial.data("old", 8 << 20, 20)?;
    kubectl.apply(OBJECTS)?;
    trial.ready("default", "old")?;
    kubectl.wait(&["cachecluster/old"], "condition=Ready", PATIENCE)?;
    let readers = trial.readers("old", &big)?;
    for reader in &readers {
        reader.reads_on(PATIENCE)?;
    }
    ensure!(
        answers_in_clear_text(trial)?,
        "this version has certificates"
    );

    let started = Instant::now();
    let system = |args: &[&str]| kubectl.run(&[args, &["-n", "forebay-system"]].concat());
    let rolled_out = |what| system(&["rollout", "status", what, "--timeout=120s"]);
    system(&["set", "env", OPERATOR, "FOREBAY_OPERATOR_CLEAR_TEXT=true"])?;
    kubectl.run(&[
        "apply",
        "--server-side",
        "--force-conflicts",
        "-k",
        MANIFESTS,
    ])?;
    // A reader of cached files would not notice that the masters are unreachable.
    let mut steps = 0;
    let mut read_until = |what: &str, limit, done: &dyn Fn() -> anyhow::Result<bool>| {
        let end = Instant::now() + limit;
        loop {
            let is_done = done()?;
            steps += 1;
            read_new_file(trial, &readers, &format!("step-{steps}"))?;
            if is_done {
                return Ok(());
            }
            ensure!(Instant::now() < end, "not within {limit:?}: {what}");
        }
    };
    read_until("new masters and workers", PATIENCE * 3, &|| {
        is_upgraded(trial)
    })?;
    rolled_out("daemonset/forebay-node")?;
    let upgraded = started.elapsed();

    system(&["set", "env", OPERATOR, "FOREBAY_OPERATOR_CLEAR_TEXT-"])?;
    rolled_out(OPERATOR)?;
    read_until("clear text ends", CLEAR_TEXT_ENDS, &|| {
        Ok(!answers_in_clear_text(trial)?)
    })?;
    let encrypted = started.elapsed().saturating_sub(upgraded);

    // New connections need certificates and tickets, and new workers the credentials.
    trial.delete("default", &["pod", "-l", MEMBERS])?;
    read_until("restarted masters and workers", PATIENCE, &|| {
        is_upgraded(trial)
    })?;
    kubectl.wait(&["dataset/old"], "condition=Degraded=False", PATIENCE)?;
    Ok(format!(
        "upgraded after {} s, no clear text {} s later; {steps} new files were read meanwhile",
        upgraded.as_secs(),
        encrypted.as_secs()
    ))
}

/// Adds a file to the bucket, and waits until all readers have read it.
fn read_new_file(trial: &Trial, readers: &[Reader], name: &str) -> anyhow::Result<()> {
    trial.bucket.fill(&format!("/old/set/{name}"), 1, 50_000)?;
    for reader in readers {
        reader.sees_within(PATIENCE, |files| files.contains(&&*format!("/data/{name}")))?;
        reader.reads_on(PATIENCE)?;
    }
    Ok(())
}

/// Whether all masters and workers are ready, with the image of this version.
fn is_upgraded(trial: &Trial) -> anyhow::Result<bool> {
    let columns = r#"jsonpath={range .items[*]}{.spec.containers[0].image} {.status.containerStatuses[0].ready}{"\n"}{end}"#;
    let pods = trial
        .kubectl
        .run(&["get", "pods", "-l", MEMBERS, "-o", columns])?;
    let ready = format!("{IMAGE} true");
    Ok(pods.lines().filter(|pod| *pod == ready).count() == 3 + trial.nodes.len())
}

/// Whether any master answers a call without TLS.
fn answers_in_clear_text(trial: &Trial) -> anyhow::Result<bool> {
    let cluster = trial
        .throw_away
        .as_ref()
        .context("needs access to a node")?;
    let masters = format!("{MEMBERS},app.kubernetes.io/component=master");
    let addresses = "jsonpath={.items[*].status.podIP}";
    let addresses = trial
        .kubectl
        .run(&["get", "pods", "-l", &masters, "-o", addresses])?;
    for address in addresses.split_whitespace() {
        let call = format!(
            "curl --silent --include --noproxy {address} --http2-prior-knowledge --max-time 9 --request POST \
             --header content-type:application/grpc http://{address}:7000/forebay.v1.Admin/Report || true"
        );
        if cluster
            .on_node(&trial.nodes[0], &call)?
            .contains("grpc-status")
        {
            return Ok(true);
        }
    }
    Ok(false)
}
