//! People stop the operator and the masters, as they do overnight.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};

const NAME: &str = "stopped";
const CLUSTER: &str = "cachecluster/stopped";
const SET: &str = "statefulset/stopped-master";
const MASTERS: &str = "-l=app.kubernetes.io/instance=stopped,app.kubernetes.io/component=master";
const OPERATOR: &str = "deployment/forebay-operator";
const SYSTEM: &str = "--namespace=forebay-system";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let (kubectl, node) = (&trial.kubectl, &trial.nodes[0]);
    let (big, _) = trial.data(NAME, 1 << 20, 3)?;
    trial.cluster(NAME)?;
    trial.dataset_with_write(NAME, NAME, NAME, "{mode: back}")?;
    trial.ready("default", NAME)?;
    // Only the masters know this mode.
    trial.script(NAME, node, "chmod 600 /data/big")?;
    let readers = trial.readers(NAME, &big)?;
    let operators = kubectl.run(&["get", SYSTEM, OPERATOR, "-o=jsonpath={.spec.replicas}"])?;
    let scale_operator =
        |replicas| kubectl.run(&["scale", SYSTEM, OPERATOR, "--replicas", replicas]);
    let volumes = || {
        kubectl.run(&[
            "get",
            "pvc",
            MASTERS,
            "-o=jsonpath={.items[*].metadata.uid}",
        ])
    };
    let await_end = |namespace, labels| {
        let pods = ["get", "pods", "-o=name", namespace, labels];
        kubectl.until("the pods end", PATIENCE, &pods, str::is_empty)
    };
    let scale = ["scale", SET, "--replicas=0"];
    for (masters, stop) in [(1, scale), (3, scale), (3, ["delete", SET, "--wait"])] {
        kubectl.run(&["scale", CLUSTER, &format!("--replicas={masters}")])?;
        let ready = format!("jsonpath={{.status.masters.ready}}={masters}");
        kubectl.wait(&[CLUSTER], &ready, PATIENCE)?;
        let before = volumes()?;
        scale_operator("0")?;
        await_end(SYSTEM, "-l=app.kubernetes.io/component=operator")?;
        kubectl.run(&stop)?;
        await_end("--namespace=default", MASTERS)?;
        scale_operator(&operators)?;
        let running = ["get", SET, "-o=jsonpath={.status.readyReplicas}"];
        kubectl.until("the masters run", PATIENCE, &running, |count| {
            count.parse() == Ok(masters)
        })?;
        ensure!(volumes()? == before, "{stop:?} has deleted a volume");
        let mode = trial.script(NAME, node, "stat -c %a /data/big")?;
        ensure!(mode.trim() == "600", "after {stop:?}, the mode is {mode}");
        for reader in &readers {
            reader.reads_on(PATIENCE)?;
        }
    }
    for reader in readers {
        reader.delete()?;
    }
    trial.delete("default", &["dataset/stopped", CLUSTER])?;
    Ok("the same volumes and modes after three stops".to_owned())
}
