//! Two tenants of one cluster.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Reader, Trial, bucket, secret};

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    trial.cluster("shared")?;
    let mut readers = Vec::new();
    for (tenant, size) in [("team-a", 2 << 20), ("team-b", 3 << 20)] {
        let (big, _) = trial.data(tenant, size, 2)?;
        kubectl.run(&["create", "namespace", tenant])?;
        let own = secret("minio-credentials", bucket::PASSWORD);
        kubectl.apply(&own.replace("namespace: default", &format!("namespace: {tenant}")))?;
        // The same name: only the namespaces tell them apart.
        trial.dataset(tenant, "data", "shared", tenant, "minio-credentials")?;
        trial.ready(tenant, "data")?;
        readers.push((
            tenant,
            Reader::start(kubectl, tenant, "reader", "data", None, &big)?,
        ));
    }
    end_access(trial, &readers[0].1)?;
    for (tenant, reader) in readers {
        reader.reads_on(PATIENCE)?;
        let seen = reader.sees()?;
        let files: Vec<&str> = seen.lines().collect();
        ensure!(files.len() == 3, "{tenant} sees {files:?}");
        reader.delete()?;
        trial.delete(tenant, &["dataset/data"])?;
        trial.delete("default", &["namespace", tenant])?;
    }
    trial.delete("default", &["cachecluster/shared"])?;
    Ok("3 files each, of their own; no new pod without access".to_owned())
}

/// `team-a` loses its access and gets it back. Its new pod goes to the node that has the volume already.
fn end_access(trial: &Trial, running: &Reader) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let grant = |namespace: &str| {
        let patch = format!("spec: {{access: {{namespaces: ['{namespace}']}}}}");
        kubectl.run(&["patch", "cachecluster/shared", "--type=merge", "-p", &patch])
    };
    running.reads_on(PATIENCE)?;
    grant("team-b")?;
    let dataset = ["describe", "dataset/data", "-n", "team-a"];
    kubectl.until("access ends", PATIENCE, &dataset, |it| {
        it.contains("NotGranted")
    })?;
    let pod = |field| kubectl.run(&["get", "pod/reader", "-n", "team-a", field]);
    let node = pod("-o=jsonpath={.spec.nodeName}")?;
    let big = pod("-o=jsonpath={.spec.containers[0].env[0].value}")?;
    let late = Reader::start(kubectl, "team-a", "late", "data", Some(&node), &big)?;
    let events = ["describe", "pod/late", "-n", "team-a"];
    kubectl.until("the pod is refused", PATIENCE, &events, |it| {
        it.contains("does not allow Datasets of namespace team-a")
    })?;
    running.reads_on(PATIENCE)?;
    grant("*")?;
    late.reads_on(PATIENCE)?;
    late.delete()?;
    Ok(())
}
