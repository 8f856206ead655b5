//! The console on Kubernetes. This sets up two tenants, and `console.py` acts as their users.

use anyhow::ensure;
use forebay_console::ROUTES;
use forebay_testkit::{
    kubernetes::{Reader, Trial},
    process::forebay,
};
use serde_json::{Value, json};
use std::process::Command;

/// Namespaces and their Datasets.
const TENANTS: [(&str, &str); 2] = [("console-hr", "salaries"), ("console-ml", "images")];

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let Some(cluster) = &trial.throw_away else {
        return Ok("skipped: it needs the keys of the throw-away cluster to make users".to_owned());
    };
    let (kubectl, mut readers) = (&trial.kubectl, Vec::new());
    trial.cluster("console")?;
    let mut secret: Value = kubectl
        .run(&["get", "secret/minio-credentials", "-o=json"])?
        .parse()?;
    for (namespace, name) in TENANTS {
        let (big, _) = trial.data(name, 1, 2)?;
        trial.bucket.fill(
            &format!("/{name}/set/{name}.csv"),
            1,
            987_654 * name.len() as u64,
        )?;
        kubectl.run(&["create", "namespace", namespace])?;
        secret["metadata"] = json!({"name": "keys", "namespace": namespace});
        kubectl.apply(&secret.to_string())?;
        trial.dataset(namespace, name, "console", name, "keys")?;
        trial.ready(namespace, name)?;
        readers.push(Reader::start(
            kubectl,
            namespace,
            &format!("{name}-reader"),
            name,
            None,
            &big,
        )?);
    }
    let mut users = Command::new("python3");
    users
        .arg("e2e/src/scenarios/console.py")
        .arg(forebay()?)
        .args([cluster.setting("CERTS")?, json!(ROUTES).to_string()]);
    let output = users
        .env("KUBECONFIG", cluster.setting("KUBECONFIG")?)
        .output()?;
    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    for (reader, (namespace, _)) in readers.into_iter().zip(TENANTS) {
        reader.delete()?;
        trial.delete("default", &["namespace", namespace])?;
    }
    trial.delete("default", &["cachecluster/console"])?;
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
