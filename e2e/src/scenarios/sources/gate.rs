//! Pods behind the scheduling gate.

use super::{await_status, await_workers, example};
use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};

const NAME: &str = "gated";
const BYTES: u64 = 300 * 100_000;

pub(crate) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    trial.bucket.make(NAME)?;
    trial.bucket.fill_many("/gated/set", 300, 100, 100_000)?;
    trial.cluster(NAME)?;
    await_workers(trial, NAME)?;
    kubectl.apply(&example("gated-job", NAME)?.replace(
        "  gateTimeout:",
        "  limits: {bandwidth: 512Ki}\n  gateTimeout:",
    ))?;
    await_status(trial, "warmup/gated", "waitingPods", "1")?;
    await_event(trial, "WaitingForWarmup", "files are loaded")?;
    let pod = |fields: &str| {
        kubectl.run(&[
            "get",
            "pod",
            "-l",
            "job-name=gated",
            &format!("-o=jsonpath={fields}"),
        ])
    };
    let state = pod("{..nodeName}{..reason}")?;
    ensure!(state == "SchedulingGated", "the waiting pod is {state}");
    without_data(trial)?;

    kubectl.wait(&["job/gated"], "condition=Complete", 2 * PATIENCE)?;
    await_event(trial, "WarmupComplete", "the data is cached")?;
    let loaded = await_status(trial, "warmup/gated", "lastSuccessTime", "Z")?;
    let started = pod("{.items[0].status.startTime}")?;
    ensure!(
        loaded <= started,
        "loaded at {loaded}, started at {started}"
    );
    await_status(trial, "warmup/gated", "run.bytes.done", &BYTES.to_string())?;
    let read = kubectl.run(&["logs", "job/gated"])?;
    let fetched = trial.fetched(NAME)?;
    ensure!(
        read.trim() == BYTES.to_string() && fetched == BYTES,
        "read {read}, fetched {fetched}"
    );
    on_new_workers(trial)?;
    super::input::run(trial, NAME)?;
    from_zero(trial)?;
    trial.delete(
        "default",
        &[
            "job/gated",
            "warmup/gated",
            "dataset/gated",
            "cachecluster/gated",
        ],
    )?;
    Ok(format!(
        "no node until {BYTES} bytes were loaded, and nothing fetched after that; the same on new workers; released without nodes"
    ))
}

/// The workers are replaced by ones with empty caches, and the Job runs again.
fn on_new_workers(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let empty = "spec: {workers: [{name: new, tiers: [{medium: SSD, quota: 1Gi, emptyDir: {}, minFreePercent: 0}]}]}";
    let manifest = example("gated-job", NAME)?;
    let pinned = manifest.replace("  gateTimeout:", "  pin: true\n  gateTimeout:");
    kubectl.apply(&pinned)?;
    await_status(trial, "warmup/gated", "run.generation", "2")?;
    kubectl.wait(&["warmup/gated"], "condition=Complete", PATIENCE)?;
    kubectl.run(&["patch", "cachecluster/gated", "--type=merge", "-p", empty])?;
    await_status(trial, "cachecluster/gated", "workers[0].name", "new")?;
    await_workers(trial, NAME)?;
    let cached = ["get", "dataset/gated", "-o=jsonpath={.status.cache.bytes}"];
    let is_loaded = |_: &str| trial.fetched(NAME).is_ok_and(|fetched| fetched >= BYTES);
    kubectl.until(
        "pinned files are loaded again",
        2 * PATIENCE,
        &cached,
        is_loaded,
    )?;

    // Without `pin`, nothing is loaded until a pod waits.
    kubectl.apply(&manifest)?;
    await_status(trial, "warmup/gated", "run.generation", "3")?;
    kubectl.wait(&["warmup/gated"], "condition=Complete", PATIENCE)?;
    trial.delete("default", &["job/gated", "--cascade=foreground"])?;
    trial.delete(
        "default",
        &[
            "pods",
            "-l=app.kubernetes.io/instance=gated,app.kubernetes.io/component=worker",
        ],
    )?;
    kubectl.apply(&manifest)?;
    kubectl.wait(&["job/gated"], "condition=Complete", 2 * PATIENCE)?;
    let started = kubectl.run(&[
        "get",
        "pod",
        "-l=job-name=gated",
        "-o=jsonpath={.items[0].status.startTime}",
    ])?;
    let created = kubectl.run(&[
        "get",
        "job/gated",
        "-o=jsonpath={.metadata.creationTimestamp}",
    ])?;
    let loaded = await_status(trial, "warmup/gated", "lastSuccessTime", "Z")?;
    ensure!(
        created <= loaded && loaded <= started,
        "created at {created}, loaded at {loaded}, started at {started}"
    );
    Ok(())
}

/// No node has a worker. The pod loses its gate, and waits on its node for the first worker.
fn from_zero(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    trial.delete(
        "default",
        &["--ignore-not-found", "job/gated", "--cascade=foreground"],
    )?;
    trial.cluster_on(NAME, "{pool: absent}")?;
    await_status(trial, "warmup/gated", "conditions[0].reason", "NoNodes")?;
    kubectl.apply(&example("gated-job", NAME)?)?;
    await_event(trial, "NoNodes", "so that an autoscaler can add a node")?;
    await_event(trial, "FailedMount", "has no worker yet")?;
    trial.cluster(NAME)?;
    kubectl.wait(&["job/gated"], "condition=Complete", 2 * PATIENCE)?;
    let read = kubectl.run(&["logs", "job/gated"])?;
    ensure!(read.trim() == BYTES.to_string(), "read {read}");
    Ok(())
}

fn await_event(trial: &Trial, reason: &str, text: &str) -> anyhow::Result<String> {
    trial.kubectl.until(
        reason,
        PATIENCE,
        &[
            "get",
            "events",
            &format!("--field-selector=reason={reason}"),
        ],
        |events| events.contains(text),
    )
}

/// A policy is missing, and then cannot run. The gate of another controller stays.
fn without_data(trial: &Trial) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    kubectl.apply(
        r"
apiVersion: v1
kind: Pod
metadata: {name: late, annotations: {forebay.io/warmup: late}}
spec:
  schedulingGates: [{name: forebay.io/warmup}, {name: example.com/quota}]
  containers: [{name: late, image: local/busybox:1}]
",
    )?;
    await_event(
        trial,
        "WarmupNotFound",
        "WarmupPolicy default/late does not exist",
    )?;
    kubectl.apply(
        r"
apiVersion: forebay.io/v1alpha1
kind: WarmupPolicy
metadata: {name: late}
spec: {datasetRef: {name: late}, gateTimeout: 10s}
",
    )?;
    await_event(trial, "WarmupTimedOut", "released after 10s")?;
    let gates = kubectl.run(&[
        "get",
        "pod/late",
        "-o=jsonpath={.spec.schedulingGates[*].name}",
    ])?;
    ensure!(
        gates == "example.com/quota",
        "the pod has the gates {gates}"
    );
    trial.delete("default", &["pod/late", "warmup/late"])
}
