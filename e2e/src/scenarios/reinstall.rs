//! All pods of Forebay on the nodes are deleted at the same time.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, ThrowAway, Trial};
use std::time::{Duration, Instant};

/// The longest pause that a reader may have.
const PAUSE: Duration = Duration::from_mins(1);

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let (big, _) = trial.data("reinstall", 8 << 20, 50)?;
    trial.cluster("reinstall")?;
    trial.dataset(
        "default",
        "reinstall",
        "reinstall",
        "reinstall",
        "minio-credentials",
    )?;
    trial.ready("default", "reinstall")?;
    kubectl.wait(&["cachecluster/reinstall"], "condition=Ready", PATIENCE)?;
    let readers = trial.readers("reinstall", &big)?;
    for reader in &readers {
        reader.reads_on(PATIENCE)?;
    }
    let system = ["-n", "forebay-system"];
    kubectl.run(&[&["delete", "pods", "--all", "--timeout=90s"], &system[..]].concat())?;
    let begun = Instant::now();
    for reader in &readers {
        reader.reads_on(PAUSE)?;
    }
    let pause = begun.elapsed();
    for what in ["daemonset/forebay-node", "deployment/forebay-operator"] {
        kubectl.run(&[&["rollout", "status", what, "--timeout=120s"], &system[..]].concat())?;
    }
    for reader in readers {
        reader.reads_on(PAUSE)?;
        reader.delete()?;
    }
    trial.delete("default", &["dataset/reinstall", "cachecluster/reinstall"])?;
    if let Some(cluster) = &trial.throw_away {
        leaves_no_key(trial, cluster)?;
    }
    Ok(format!(
        "keeper, FUSE host, CSI driver and operator replaced together; everything read again {:.1} s later",
        pause.as_secs_f64()
    ))
}

/// The FUSE hosts end without successors, as in an uninstall.
fn leaves_no_key(trial: &Trial, cluster: &ThrowAway) -> anyhow::Result<()> {
    let kubectl = &trial.kubectl;
    let keys = || -> anyhow::Result<String> {
        let find = "find /run/forebay /var/lib/forebay -name tls.key";
        let nodes = trial.nodes.iter();
        nodes.map(|node| cluster.on_node(node, find)).collect()
    };
    let system = "--namespace=forebay-system";
    let set = "daemonset/forebay-node";
    let select = |value: &str| {
        let patch = format!("spec: {{template: {{spec: {{nodeSelector: {{absent: {value}}}}}}}}}");
        kubectl.run(&["patch", system, set, "-p", &patch])
    };
    trial.erased()?;
    ensure!(!keys()?.is_empty(), "the FUSE hosts have no keys");
    select("label")?;
    let hosts = ["get", "pods", system, "-l=app.kubernetes.io/component=node"];
    kubectl.until("the FUSE hosts end", PATIENCE, &hosts, str::is_empty)?;
    let left = keys()?;
    select("null")?;
    kubectl.run(&["rollout", "status", system, set, "--timeout=120s"])?;
    ensure!(left.is_empty(), "keys are left on the nodes: {left}");
    Ok(())
}
