//! The oldest supported API server accepts the manifests, the chart and all examples.

use crate::{api_server::ApiServer, process::run};
use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Where the examples and overlays put their objects.
const NAMESPACES: [&str; 3] = ["default", "team-a", "forebay-demo"];

/// What users apply below `folder`: folders with a kustomization (`-k`), and other YAML files (`-f`).
fn applicable(folder: &Path) -> Vec<(&'static str, PathBuf)> {
    if folder.join("kustomization.yaml").exists() {
        return vec![("-k", folder.to_owned())];
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(applicable(&path));
        } else if path.extension().is_some_and(|suffix| suffix == "yaml") {
            found.push(("-f", path));
        }
    }
    found
}

/// Each is a dry run, which validates and admits as usual, because examples share names.
fn assert_accepts_all_below(server: &ApiServer, folder: &str) {
    server.kubectl(&["wait", "--for=condition=Established", "crd", "--all"]);
    for name in NAMESPACES {
        // No controller creates the account that pods need.
        server.apply(&format!(
            "apiVersion: v1\nkind: Namespace\nmetadata: {{name: {name}}}\n---\n\
             apiVersion: v1\nkind: ServiceAccount\nmetadata: {{name: default, namespace: {name}}}\n"
        ));
    }
    let all = applicable(Path::new(folder));
    assert!(!all.is_empty(), "nothing below {folder}");
    for (flag, path) in all {
        let path = path.to_str().unwrap();
        server.kubectl(&["apply", "--server-side", "--dry-run=server", flag, path]);
    }
}

#[tokio::test]
#[ignore = "needs the oldest kube-apiserver: make story"]
async fn manifests_and_examples_are_accepted() {
    let server = ApiServer::oldest().await;
    server.kubectl(&["apply", "--server-side", "-k", "../manifests/default"]);
    assert_accepts_all_below(&server, "../manifests/overlays");
    assert_accepts_all_below(&server, "../examples");
}

#[tokio::test]
#[ignore = "needs the oldest kube-apiserver and helm: make story"]
async fn the_chart_installs_on_the_version_that_it_and_the_manual_name() {
    let server = ApiServer::oldest().await;
    let version = server.kubectl(&["get", "--raw", "/version"]);
    let version: Value = serde_json::from_str(&version).unwrap();
    let minor = version["minor"].as_str().unwrap().trim_end_matches('+');
    for (file, claim) in [
        (
            "../docs/start/install.md",
            format!("Kubernetes 1.{minor} or newer"),
        ),
        (
            "../manifests/chart/Chart.yaml",
            format!("kubeVersion: \">=1.{minor}.0-0\""),
        ),
    ] {
        let text = fs::read_to_string(file).unwrap();
        assert!(text.contains(&claim), "{file} does not say: {claim}");
    }
    run(Command::new("helm")
        .args(["install", "forebay", "../manifests/chart"])
        .args(["--namespace", "forebay-system", "--create-namespace"])
        .args(["--set", "image=forebay:dev,operator.replicas=2"])
        .env("KUBECONFIG", server.dir.path().join("kubeconfig")));
    assert_accepts_all_below(&server, "../examples");
}

#[tokio::test]
#[ignore = "needs the oldest kube-apiserver: make story"]
async fn a_gateway_gets_only_a_secret_that_its_author_may_read() {
    let server = ApiServer::oldest().await;
    server.kubectl(&["apply", "--server-side", "-k", "../manifests/default"]);
    server.kubectl(&["wait", "--for=condition=Established", "crd", "--all"]);
    let role = "--clusterrole=forebay-cluster-owner";
    server.kubectl(&["create", "rolebinding", "alice", role, "--user=alice"]);
    let cluster = |fields: &str| {
        let head = "apiVersion: forebay.io/v1alpha1\nkind: CacheCluster\nmetadata: {name: c}";
        let workers = "[{name: w, tiers: [{medium: MEM, quota: 1Gi}]}]";
        format!("{head}\nspec: {{workers: {workers}, {fields}}}")
    };
    let is_refused = |fields: &str| {
        let said = server.refusal("alice", &cluster(fields));
        said.is_some_and(|said| said.contains("you may not read s"))
    };
    let tls = "gateway: {tls: {secretName: s}}";
    // Nothing tells when a policy takes effect.
    assert!((0..600).any(|_| is_refused(tls)));
    assert_eq!(server.refusal("alice", &cluster("gateway: {}")), None);
    server.apply(&cluster(tls));
    let edited = cluster(&format!("{tls}, masters: {{replicas: 3}}"));
    assert_eq!(server.refusal("alice", &edited), None);
    assert!(is_refused(&format!("{tls}, image: other")));
}

#[tokio::test]
#[ignore = "needs the oldest kube-apiserver: make story"]
async fn quoted_options_are_checked_and_weaken_nothing() {
    let server = ApiServer::oldest().await;
    server.kubectl(&["apply", "--server-side", "-k", "../manifests/default"]);
    server.kubectl(&["wait", "--for=condition=Established", "crd", "--all"]);
    server.kubectl(&[
        "create",
        "rolebinding",
        "alice",
        "--clusterrole=forebay-dataset-user",
        "--user=alice",
    ]);
    let refusal = |user, mount: &str| {
        let head = "apiVersion: forebay.io/v1alpha1\nkind: Dataset\nmetadata: {name: d}";
        server.refusal(user, &format!("{head}\nspec: {{mounts: [{{{mount}}}]}}"))
    };
    let secret = "uri: s3://b, secretRef: {name: s}";
    // Nothing tells when a policy takes effect.
    let is_in_effect =
        || refusal("admin", "uri: s3://b").is_some() && refusal("alice", secret).is_some();
    assert!((0..600).any(|_| is_in_effect()));
    for (user, mount, options, reason) in [
        (
            "alice",
            "uri: s3://b",
            "anonymous: 'true', pathStyle: 'true', retries: '3'",
            None,
        ),
        (
            "alice",
            "uri: s3://b",
            "anonymous: true, pathStyle: false, retries: 3",
            None,
        ),
        ("admin", secret, "anonymous: 'false'", None),
        ("admin", "uri: 'hdfs://h'", "", None),
        (
            "alice",
            secret,
            "anonymous: 'false'",
            Some("you may not read s"),
        ),
        (
            "alice",
            secret,
            "anonymous: false",
            Some("you may not read s"),
        ),
        (
            "alice",
            secret,
            "anonymous: 'true'",
            Some("only one of auth"),
        ),
        (
            "alice",
            "uri: s3://b",
            "anonymous: 'false'",
            Some("each bucket requires auth"),
        ),
        (
            "admin",
            secret,
            "anonymous: 'True'",
            Some("anonymous must be true or false"),
        ),
        (
            "admin",
            secret,
            "anonymous: 1",
            Some("anonymous must be true or false"),
        ),
        (
            "admin",
            secret,
            "pathStyle: {secretAccessKey: x}",
            Some("pathStyle must be true or false"),
        ),
        ("admin", secret, "retries: many", Some("retries")),
        ("admin", secret, "retries: 101", Some("retries")),
        (
            "admin",
            "uri: gs://b",
            "anonymous: true, pathStyle: true",
            Some("only for s3://"),
        ),
        (
            "admin",
            "uri: 'hdfs://h'",
            "anonymous: true",
            Some("anonymous is only for"),
        ),
    ] {
        let mount = format!("{mount}, options: {{{options}}}");
        let said = refusal(user, &mount);
        let is_right = match (&said, reason) {
            (Some(said), Some(reason)) => said.contains(reason),
            (said, reason) => said.is_none() && reason.is_none(),
        };
        assert!(is_right, "{user}, {mount}: {said:?}");
    }
}

#[tokio::test]
#[ignore = "needs the oldest kube-apiserver: make story"]
async fn secondary_stores_queues_and_webhooks_get_only_secrets_that_their_author_may_read() {
    let server = ApiServer::oldest().await;
    server.kubectl(&["apply", "--server-side", "-k", "../manifests/default"]);
    server.kubectl(&["wait", "--for=condition=Established", "crd", "--all"]);
    for line in [
        "create rolebinding alice --clusterrole=forebay-dataset-user --user=alice",
        "create role hers --verb=get --resource=secrets --resource-name=hers",
        "create rolebinding hers --role=hers --user=alice",
    ] {
        server.kubectl(&line.split(' ').collect::<Vec<_>>());
    }
    let dataset = |spec: &str| {
        let head = "apiVersion: forebay.io/v1alpha1\nkind: Dataset\nmetadata: {name: d}";
        let spec = spec
            .replace("OLD", "uri: s3://old, auth: {secretRef: {name: s}}")
            .replace("NEW", "uri: s3://new, auth: {secretRef: {name: hers}}")
            .replace("QUEUE", "events: {sqs: {queueUrl: 'https://queue/1/a'}}");
        format!("{head}\nspec: {{{spec}}}")
    };
    let refusal = |spec: &str| server.refusal("alice", &dataset(spec));
    // Nothing tells when a policy takes effect.
    let is_in_effect = |_| {
        ["mounts: [{OLD}]", "mounts: [{uri: s3://b}]"]
            .iter()
            .all(|it| refusal(it).is_some())
    };
    assert!((0..600).any(is_in_effect));
    server.apply(&dataset("mounts: [{OLD, QUEUE}]"));
    for spec in [
        "mounts: [{OLD, QUEUE, sync: 5m}]",
        "mounts: [{OLD}]",
        "mounts: [{NEW, QUEUE, secondary: {OLD}}]",
        "mounts: [{OLD, secondary: {uri: 'hdfs://h'}}]",
        "mounts: [{OLD, events: {webhook: {secretRef: {name: hers}}}}]",
    ] {
        assert_eq!(refusal(spec), None, "{spec}");
    }
    let secret = "you may not read s";
    for (spec, reason) in [
        (
            "mounts: [{OLD, events: {sqs: {queueUrl: 'https://other/1/a'}}}]",
            secret,
        ),
        (
            "mounts: [{OLD, events: {webhook: {secretRef: {name: s}}}}]",
            secret,
        ),
        (
            "mounts: [{OLD, secondary: {OLD, options: {endpoint: 'https://other'}}}]",
            secret,
        ),
        (
            "auth: {secretRef: {name: s}}, mounts: [{OLD, secondary: {uri: s3://b}}]",
            secret,
        ),
        (
            "mounts: [{OLD, secondary: {uri: s3://b, auth: {serviceAccountName: a}}}]",
            "may not create those of a",
        ),
        (
            "mounts: [{OLD, secondary: {uri: s3://b}}]",
            "each bucket requires auth",
        ),
        (
            "mounts: [{OLD, secondary: {NEW, options: {anonymous: 1}}}]",
            "must be true or false",
        ),
    ] {
        let said = refusal(spec).unwrap_or_default();
        assert!(said.contains(reason), "{spec}: {said}");
    }
    // The largest Dataset stays within the cost limits of rules and policies.
    let largest = |to: &str| {
        let mount =
            |n| format!("{{path: /{n}, OLD, QUEUE, secondary: {{NEW}}, move: {{to: {to}}}}}");
        let mounts: Vec<_> = (0..64).map(mount).collect();
        format!("write: {{mode: through}}, mounts: [{}]", mounts.join(", "))
    };
    server.apply(&dataset(&largest("primary")));
    assert_eq!(refusal(&largest("secondary")), None);
}
