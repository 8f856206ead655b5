//! Argo CD and Flux with `examples/gitops`: what they apply stays in sync, and they see when it is ready.

use super::{operator, settings};
use crate::{
    api_server::ApiServer,
    process::{kubernetes, port, run},
};
use forebay_service::Shutdown;
use serde_json::json;
use std::{fs, process::Command};

const OBJECTS: [&str; 3] = ["cachecluster/cache", "dataset/models", "warmup/release"];

/// What `tool` says about the objects, of which there must be all.
fn all_are(server: &ApiServer, tool: &str, expected: &str) {
    let path = |name: &str| server.dir.path().join(name);
    let said = run(Command::new(kubernetes("gitops"))
        .arg(tool)
        .args([path("kubeconfig"), path("example.yaml")]));
    let matching = said.lines().filter(|line| line.contains(expected));
    assert_eq!(matching.count(), OBJECTS.len(), "{expected}: {said}");
}

/// The settings of Argo CD that the documentation recommends.
fn argocd_cm() -> String {
    let guide = fs::read_to_string("../docs/operate/gitops.md").unwrap();
    let data = guide.split("```yaml\n").nth(1).unwrap();
    format!(
        "apiVersion: v1\nkind: ConfigMap\n\
         metadata: {{name: argocd-cm, namespace: argocd, labels: {{app.kubernetes.io/part-of: argocd}}}}\n{}",
        data.split("```").next().unwrap()
    )
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kube-apiserver and gitops"]
async fn argo_cd_and_flux_find_nothing_to_change() {
    forebay_service::telemetry::init();
    let server = ApiServer::start().await;
    for namespace in ["argocd", "team-a"] {
        server.kubectl(&["create", "namespace", namespace]);
    }
    server.apply(&argocd_cm());
    let example = server.kubectl(&["kustomize", "../examples/gitops"]);
    fs::write(server.dir.path().join("example.yaml"), &example).unwrap();

    // Before the operator has seen them, they must not count as ready.
    all_are(&server, "flux", " created InProgress ");

    let shutdown = Shutdown::new();
    operator(server.client("operator"), settings(port()), &shutdown);
    let mut wait = vec!["wait", "-n", "team-a", "--for=condition=Ready=False"];
    wait.extend(OBJECTS);
    server.kubectl(&wait);
    all_are(&server, "flux", " unchanged InProgress ");
    server.apply(&example);
    all_are(&server, "argo", " Synced Progressing ");

    // Nobody but the operator would say that it is ready.
    shutdown.finish().await;
    let report = |conditions: &[(&str, &str)]| {
        let conditions = conditions.iter().map(|(kind, reason)| {
            json!({
                "type": kind, "status": "True", "reason": reason, "message": "", "observedGeneration": 1,
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            })
        });
        let status = json!({"status": {"conditions": conditions.collect::<Vec<_>>()}}).to_string();
        for object in OBJECTS {
            server.kubectl(&[
                "patch",
                "-n",
                "team-a",
                object,
                "--subresource=status",
                "--type=merge",
                "-p",
                &status,
            ]);
        }
    };
    let ready = ("Ready", "Serving");
    for (conditions, flux, argo) in [
        (vec![ready], "Current", "Healthy"),
        (
            vec![ready, ("Reconciling", "Mounting")],
            "InProgress",
            "Progressing",
        ),
        (
            vec![("Stalled", "StoreNotFound"), ready],
            "Failed",
            "Degraded",
        ),
        (
            vec![ready, ("Degraded", "UploadsFailing")],
            "Current",
            "Degraded",
        ),
        (
            vec![ready, ("Degraded", "MetadataLost")],
            "Current",
            "Healthy",
        ),
    ] {
        report(&conditions);
        all_are(&server, "flux", &format!(" unchanged {flux} "));
        all_are(&server, "argo", &format!(" Synced {argo} "));
    }
}
