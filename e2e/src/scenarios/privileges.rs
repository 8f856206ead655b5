//! What the kernel says about the running processes. Missing privileges would only make reads slower, unnoticed.

use anyhow::ensure;
use forebay_testkit::{
    http::metric,
    kubernetes::{PATIENCE, Reader, Trial},
};

const SYSTEM: &str = "forebay-system";
const FUSE_HOSTS: &str = "app.kubernetes.io/component=node";
/// `CAP_DAC_OVERRIDE` and `CAP_SYS_ADMIN`; the filter of the container runtime and its own.
const FUSE_HOST: [&str; 2] = ["CapBnd:\t0000000000200002", "Seccomp_filters:\t2"];
const WORKER: [&str; 2] = ["CapBnd:\t0000000000000000", "Uid:\t65532"];

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let Some(cluster) = &trial.throw_away else {
        return Ok("not tried: needs access to a node".to_owned());
    };
    let kubectl = &trial.kubectl;
    let node = &trial.nodes[0];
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

    await_passthrough(trial, node)?;
    let host = pod_on(trial, node, SYSTEM, FUSE_HOSTS)?;
    let read_ahead =
        "cat /sys/class/bdi/$(grep ' /data ' /proc/self/mountinfo | cut -d' ' -f3)/read_ahead_kb";
    let read_ahead = kubectl.run(&["exec", "privileges", "--", "sh", "-c", read_ahead])?;
    ensure!(
        read_ahead.trim() == "512",
        "the read-ahead is {read_ahead} KiB"
    );
    // Other scenarios have workers on this node, too.
    let ours = "app.kubernetes.io/instance=privileges,app.kubernetes.io/component=worker";
    let worker = pod_on(trial, node, "default", ours)?;
    for (namespace, pod, role, expected) in [
        (SYSTEM, host, "node", FUSE_HOST),
        ("default", worker, "worker", WORKER),
    ] {
        let command = format!("/usr/bin/forebay {role}");
        let status = cluster.with_processes(namespace, &pod, &command, "cat /proc/$p/status")?;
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

/// The name of the pod with these labels on a node.
fn pod_on(trial: &Trial, node: &str, namespace: &str, labels: &str) -> anyhow::Result<String> {
    let node = format!("--field-selector=spec.nodeName={node}");
    let name = "-o=jsonpath={.items[0].metadata.name}";
    let get = ["get", "pod", "-n", namespace, "-l", labels, &node, name];
    trial.kubectl.run(&get)
}

/// Waits for a further open in passthrough on a node, unless its kernel has none.
pub(super) fn await_passthrough(trial: &Trial, node: &str) -> anyhow::Result<()> {
    let host = pod_on(trial, node, SYSTEM, FUSE_HOSTS)?;
    let metrics = format!("/api/v1/namespaces/{SYSTEM}/pods/{host}:7201/proxy/metrics");
    let get = ["get", "--raw", &metrics];
    let opens = |metrics: &str| metric(metrics, "forebay_fuse_opens_total{mode=\"passthrough\"}");
    let kubectl = &trial.kubectl;
    let before = opens(&kubectl.run(&get)?);
    kubectl.until("files are passed through", PATIENCE, &get, |metrics| {
        opens(metrics) > before || metrics.contains("feature=\"passthrough\"} 0")
    })?;
    Ok(())
}
