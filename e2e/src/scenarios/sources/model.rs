//! `from_pretrained` on two nodes, with a real model on a hub of this machine.

use super::{await_status, await_workers, example};
use anyhow::{Context, ensure};
use forebay_testkit::{
    hub::Hub,
    kubernetes::{PATIENCE, Trial},
};
use std::{env, process::Command};

const NAME: &str = "models";
const REPOSITORY: &str = "sentence-transformers/all-MiniLM-L6-v2";
const TOKEN: &str = "not-a-secret";

pub(crate) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let cluster = trial
        .throw_away
        .as_ref()
        .context("pods must reach this machine")?;
    let model = env::var("MODEL").context("run make scenarios VARIANT=hub")?;
    let host = cluster.setting("HOST_IP")?;
    // Clients tell a hub from its CDN by the host. The address goes with the bridge.
    let cdn = format!("{}2", host.trim_end_matches('1'));
    ensure!(
        Command::new("ip")
            .args(["address", "add", &cdn, "dev", &cluster.setting("BR")?])
            .status()?
            .success(),
        "cannot add the address {cdn}"
    );
    let hub = Hub::start(&host, &cdn)?;
    let repository = format!("models/{REPOSITORY}");
    let commit = hub.push(&repository, model.as_ref())?;
    hub.set(&repository, "gated", TOKEN)?;
    let official = Command::new(cluster.setting("BIN")? + "/torch/bin/python")
        .args([
            "-B",
            "e2e/tests/hub/official.py",
            &hub.endpoint,
            REPOSITORY,
            &model,
        ])
        .env("HF_TOKEN", TOKEN)
        .status()?;
    ensure!(
        official.success(),
        "the official client does not accept the hub"
    );
    let size = hub.count("bytes")?;
    let leaked = hub.count("leaked")?;

    cluster.python("huggingface/transformers-pytorch-gpu:4.41.2")?;
    trial.cluster(NAME)?;
    await_workers(trial, NAME)?;
    let anonymous = example("model", NAME)?.replace(
        "    path:",
        &format!("    options: {{endpoint: '{}'}}\n    path:", hub.endpoint),
    );
    kubectl.apply(&anonymous)?;
    await_status(
        trial,
        "dataset/models",
        "conditions",
        "the repository is gated",
    )?;
    kubectl.run(&[
        "create",
        "secret",
        "generic",
        NAME,
        &format!("--from-literal=HF_TOKEN={TOKEN}"),
    ])?;
    kubectl.apply(&anonymous.replace(
        "    path:",
        "    auth: {secretRef: {name: models}}\n    path:",
    ))?;
    await_status(trial, "dataset/models", "revisions[0].commit", &commit)?;
    let ended = kubectl.until(
        "the job ends",
        3 * PATIENCE,
        &["get", "job/embed", "-o=jsonpath={.status}"],
        |status| status.contains("completionTime") || status.contains("failed"),
    )?;
    let logs = kubectl.run(&["logs", "-l", "app=embed", "--tail=-1"])?;
    ensure!(
        logs.matches("a cat is more like a kitten").count() == 2,
        "{ended}: {logs}"
    );
    let nodes = kubectl.run(&["get", "pod", "-l", "app=embed", "-o=jsonpath={..nodeName}"])?;
    ensure!(
        nodes
            .split_once(' ')
            .is_some_and(|(one, other)| one != other),
        "the pods ran on {nodes}"
    );

    // With the files that the job has not opened.
    let read = trial.read_all(NAME)?;
    let sent = hub.count("bytes")? - size;
    ensure!(
        read == size && sent == size,
        "of {size} bytes, {read} were read and {sent} sent"
    );
    ensure!(
        hub.count("leaked")? == leaked,
        "the token has followed a redirect"
    );
    trial.delete(
        "default",
        &[
            "job/embed",
            "dataset/models",
            "cachecluster/models",
            "secret/models",
        ],
    )?;
    Ok(format!("the hub sent {sent} of {size} bytes"))
}
