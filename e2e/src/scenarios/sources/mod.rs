//! The examples of `examples/sources`.

pub(super) mod frozen;
pub(super) mod gate;
mod input;
pub(super) mod model;
pub(super) mod share;

use forebay_testkit::kubernetes::{PATIENCE, Trial};

/// An example with a CacheCluster and a bucket of this name, so that it can run beside others.
fn example(file: &str, name: &str) -> anyhow::Result<String> {
    Ok(
        std::fs::read_to_string(format!("examples/sources/{file}.yaml"))?
            .replace(
                "  mounts:",
                &format!("  clusterRef: {{name: {name}}}\n  mounts:"),
            )
            .replace("bucket/imagenet", &format!("{name}/set"))
            .replace("busybox:1", "local/busybox:1"),
    )
}

/// Waits until a part of the status of an object contains a text.
fn await_status(trial: &Trial, object: &str, field: &str, text: &str) -> anyhow::Result<String> {
    trial.kubectl.until(
        text,
        2 * PATIENCE,
        &["get", object, &format!("-o=jsonpath={{.status.{field}}}")],
        |found| found.contains(text),
    )
}

fn await_workers(trial: &Trial, cluster: &str) -> anyhow::Result<()> {
    await_status(
        trial,
        &format!("cachecluster/{cluster}"),
        "workers[0].ready",
        &trial.nodes.len().to_string(),
    )
    .map(drop)
}
