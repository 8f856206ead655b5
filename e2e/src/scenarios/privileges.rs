//! What the kernel says about the running processes. Missing privileges would only make reads slower, unnoticed.

use anyhow::ensure;
use forebay_testkit::{
    http::metric,
    kubernetes::{PATIENCE, Reader, Trial},
};

/// `CAP_DAC_OVERRIDE`, `CAP_FOWNER`, `CAP_SYS_ADMIN` and `CAP_LEASE`; the filter of the container runtime and its own.
const FUSE_HOST: [&str; 2] = ["CapBnd:\t000000001020000a", "Seccomp_filters:\t2"];
const WORKER: [&str; 2] = ["CapBnd:\t0000000000000000", "Uid:\t65532"];

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let Some(cluster) = &trial.throw_away else {
        return Ok("not tried: needs access to a node".to_owned());
    };
    let (kubectl, node) = (&trial.kubectl, &trial.nodes[0]);
    let (big, _) = trial.data("privileges", 2 << 20, 3)?;
    trial.cluster("privileges")?;
    trial.dataset(
        "default",
        "privileges",
        "privileges",
        "privileges",
        "minio-credentials",
    )?;
    trial.ready("default", "privileges")?;
    let reader = Reader::start(
        kubectl,
        "default",
        "privileges",
        "privileges",
        Some(node),
        &big,
    )?;
    reader.reads_on(PATIENCE)?;

    let metrics = host_metrics(trial, node)?;
    kubectl.until(
        "files are passed through",
        PATIENCE,
        &["get", "--raw", &metrics],
        |metrics| passthrough_opens(metrics).is_none_or(|opens| opens > 0.0),
    )?;
    let read_ahead =
        "cat /sys/class/bdi/$(grep ' /data ' /proc/self/mountinfo | cut -d' ' -f3)/read_ahead_kb";
    let read_ahead = kubectl.run(&["exec", "privileges", "--", "sh", "-c", read_ahead])?;
    ensure!(
        read_ahead.trim() == "4096",
        "the read-ahead is {read_ahead} KiB"
    );
    for (role, expected) in [("node", FUSE_HOST), ("worker", WORKER)] {
        let status =
            format!("cat /proc/$(pgrep --newest --full \"^/usr/bin/forebay {role}\")/status");
        let status = cluster.on_node(node, &status)?;
        ensure!(
            expected.iter().all(|line| status.contains(line)),
            "{role}: {status}"
        );
    }
    reader.delete()?;
    trial.delete(
        "default",
        &["dataset/privileges", "cachecluster/privileges"],
    )?;
    Ok("as the manifests say".to_owned())
}

/// The path of the API server that has the metrics of a node's FUSE host.
fn host_metrics(trial: &Trial, node: &str) -> anyhow::Result<String> {
    let selector = format!("--field-selector=spec.nodeName={node}");
    let host = trial.kubectl.run(&[
        "get",
        "pod",
        "-n",
        "forebay-system",
        "-l",
        "app.kubernetes.io/component=node",
        &selector,
        "-o",
        "jsonpath={.items[0].metadata.name}",
    ])?;
    Ok(format!(
        "/api/v1/namespaces/forebay-system/pods/{host}:7201/proxy/metrics"
    ))
}

/// `None`: the kernel has no passthrough.
fn passthrough_opens(metrics: &str) -> Option<f64> {
    let opens = metric(metrics, "forebay_fuse_opens_total{mode=\"passthrough\"}");
    (!metrics.contains("feature=\"passthrough\"} 0")).then_some(opens)
}
