//! A tenant who takes all that it can get of a shared cluster.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Reader, Trial, bucket, secret};

const NAMESPACE: &str = "greedy";
const LIMITS: &str = r#"{"spec": {"limits": [{"namespace": "greedy", "cache": "4Mi", "mounts": 1, "requests": 20}]}}"#;

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let (kubectl, node) = (&trial.kubectl, Some(trial.nodes[0].as_str()));
    let (big, _) = trial.data("modest", 8 << 20, 1)?;
    let (small, _) = trial.data("greedy", 1 << 10, 0)?;
    for n in 0..24 {
        trial
            .bucket
            .fill(&format!("/greedy/set/f{n}"), n, 1 << 20)?;
    }
    trial.cluster("limits")?;
    kubectl.run(&["patch", "cachecluster/limits", "--type=merge", "-p", LIMITS])?;
    kubectl.run(&["create", "namespace", NAMESPACE])?;
    kubectl.apply(&secret("keys", bucket::PASSWORD).replace("default", NAMESPACE))?;
    trial.dataset("default", "modest", "limits", "modest", "minio-credentials")?;
    trial.dataset(NAMESPACE, "data", "limits", "greedy", "keys")?;
    let edit = |dataset: &str, field: &str, value: &str| {
        let patch = format!(
            r#"[{{"op": "replace", "path": "/spec/mounts/0/{field}", "value": "{value}"}}]"#
        );
        kubectl.run(&[
            "patch",
            "-n",
            NAMESPACE,
            "dataset",
            dataset,
            "--type=json",
            "-p",
            &patch,
        ])
    };
    let reports = |dataset: &str, text: &str| {
        let conditions = [
            "get",
            "-n",
            NAMESPACE,
            "dataset",
            dataset,
            "-o",
            "jsonpath={.status.conditions}",
        ];
        kubectl.until(text, PATIENCE, &conditions, |conditions| {
            conditions.contains(text)
        })
    };
    // Every access reaches the masters.
    edit("data", "sync", "always")?;
    trial.ready("default", "modest")?;
    trial.ready(NAMESPACE, "data")?;
    let modest = Reader::start(kubectl, "default", "modest", "modest", node, &big)?;
    let greedy = Reader::start(kubectl, NAMESPACE, "greedy", "data", node, &small)?;
    greedy.reads_on(PATIENCE)?;

    let read = kubectl.run(&[
        "exec",
        "-n",
        NAMESPACE,
        "greedy",
        "--",
        "sh",
        "-c",
        "cat /data/f* | wc -c",
    ])?;
    ensure!(
        read.trim().parse() == Ok(24 << 20),
        "the tenant has read {read} bytes"
    );
    reports("data", "cache (its files evict each other)")?;
    reports("data", "requests (they are delayed)")?;
    let cached = kubectl.run(&[
        "get",
        "-n",
        NAMESPACE,
        "dataset/data",
        "-o",
        "jsonpath={.status.cache.uniqueBytes}",
    ])?;
    let cached = cached.parse::<usize>()? >> 20;
    ensure!(cached <= 5 * trial.nodes.len(), "{cached} MiB are cached");

    trial.dataset(NAMESPACE, "more", "limits", "greedy", "keys")?;
    reports("more", "limit of mounts (1)")?;
    for (host, port) in [
        ("kubernetes.default", 443),
        ("localhost", 7001),
        ("minio.default.svc", 9000),
    ] {
        edit("more", "options/endpoint", &format!("http://{host}:{port}"))?;
        reports("more", &format!("{host} is an internal address"))?;
    }

    kubectl.wait(&["dataset/modest"], "condition=Degraded=False", PATIENCE)?;
    for reader in [modest, greedy] {
        reader.reads_on(PATIENCE)?;
        reader.delete()?;
    }
    trial.delete("default", &["namespace", NAMESPACE])?;
    trial.delete("default", &["dataset/modest", "cachecluster/limits"])?;
    Ok(format!(
        "{cached} of 24 MiB cached; only its own Datasets report the limits"
    ))
}
