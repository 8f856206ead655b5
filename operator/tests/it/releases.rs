//! What users of a release have applied still applies, and what an API server has stored of it still works.

use crate::{api_server::ApiServer, process::run};
use forebay_crds::Dataset;
use kube::{
    Api,
    api::{Patch, PatchParams},
};
use serde_json::json;
use std::{env, fs, process::Command};

/// The sources of a release, as `make release-0.N` has put them there.
fn sources(release: &str) -> String {
    let releases = env::var("RELEASES").expect("run this test with: make upgrades");
    format!("{releases}/{release}")
}

#[tokio::test]
#[ignore = "needs the releases and the oldest kube-apiserver: make upgrades"]
async fn datasets_of_version_0_1_are_applied_again_and_get_a_status() {
    let server = ApiServer::oldest().await;
    let old = sources("0.1");
    let install = |manifests: &str| {
        server.kubectl(&[
            "apply",
            "--server-side",
            "--force-conflicts",
            "-k",
            manifests,
        ]);
        server.kubectl(&["wait", "--for=condition=Established", "crd", "--all"]);
    };
    let examples = [
        "first.yaml",
        "high-availability.yaml",
        "gitops/dataset.yaml",
        "spark/dataset.yaml",
        "training/dataset.yaml",
    ];
    for namespace in ["forebay-system", "team-a"] {
        server.kubectl(&["create", "namespace", namespace]);
    }
    let apply_all = || {
        for example in examples {
            let text = fs::read_to_string(format!("{old}/examples/{example}")).unwrap();
            let ours = text
                .split("\n---")
                .filter(|object| object.contains("apiVersion: forebay.io"));
            let file = server.dir.path().join("example.yaml");
            fs::write(&file, ours.collect::<Vec<_>>().join("\n---")).unwrap();
            server.kubectl(&["apply", "--server-side", "-f", file.to_str().unwrap()]);
        }
    };
    install(&format!("{old}/manifests/default"));
    apply_all();
    install("../manifests/default");
    // Nothing tells when the new definition takes effect; only it has a default for `clusterRef`.
    let new = "apiVersion: forebay.io/v1alpha1\nkind: Dataset\nmetadata: {name: d}\nspec: {mounts: [{uri: 'hdfs://h'}]}";
    assert!((0..600).any(|_| server.refusal("admin", new).is_none()));
    apply_all();

    let names = "jsonpath={range .items[*]}{.metadata.namespace}/{.metadata.name} {end}";
    let names = server.kubectl(&["get", "dset", "-A", "-o", names]);
    assert!(names.split_whitespace().count() >= 3, "{names}");
    for (namespace, name) in names
        .split_whitespace()
        .filter_map(|name| name.split_once('/'))
    {
        let stored = server.kubectl(&["get", "dset", "-n", namespace, name, "-o", "json"]);
        let dataset: Dataset = serde_json::from_str(&stored).unwrap();
        dataset
            .spec
            .mounts
            .iter()
            .for_each(|mount| mount.primary().check(None).unwrap());
        let status = json!({
            "apiVersion": "forebay.io/v1alpha1",
            "kind": "Dataset",
            "status": {"opens": {"count": 4, "hits": 3, "hitPercent": 75}, "summary": {"hits": "75%"}},
        });
        let api: Api<Dataset> = Api::namespaced(server.client("admin"), namespace);
        let params = PatchParams::apply("operator");
        let status = Patch::Apply(status);
        api.patch_status(name, &params, &status).await.unwrap();
        assert!(
            server
                .kubectl(&["get", "dset", "-n", namespace, name, "-o", "wide"])
                .contains("75%")
        );
    }
    server.kubectl(&["scale", "cc", "-n", "default", "--all", "--replicas=3"]);
    let replicas = server.kubectl(&[
        "get",
        "cc",
        "-n",
        "default",
        "-o",
        "jsonpath={.items[0].spec.masters.replicas}",
    ]);
    assert_eq!(replicas, "3");
}

#[tokio::test]
#[ignore = "needs the releases, the oldest kube-apiserver and helm: make upgrades"]
async fn helm_upgrades_the_last_release_to_what_a_new_installation_has() {
    const CHART: &str = "../manifests/chart";
    let server = ApiServer::oldest().await;
    for namespace in ["forebay-system", "team-a"] {
        server.kubectl(&["create", "namespace", namespace]);
    }
    let helm = |args: &[&str]| {
        let mut helm = Command::new("helm");
        let helm = helm.args(args).args(["--namespace", "forebay-system"]);
        run(helm.env("KUBECONFIG", server.dir.path().join("kubeconfig")))
    };
    let take_manifest = || {
        let manifest = helm(&["get", "manifest", "forebay"]);
        helm(&["uninstall", "forebay"]);
        manifest
    };
    for values in [
        "hostPaths={/mnt/a},watchNamespaces={team-a},node.kubeletDir=/var/k",
        "operator.replicas=2,node.fuse.memory=2GiB",
    ] {
        let image = "image=forebay:new";
        helm(&["install", "forebay", CHART, "--set", values, "--set", image]);
        let expected = take_manifest();
        assert!(expected.contains("kind: NetworkPolicy"));
        for mode in ["--reuse-values", "--reset-then-reuse-values"] {
            let old = format!("{}/manifests/chart", sources("0.5"));
            helm(&[
                "install",
                "forebay",
                &old,
                "--set",
                values,
                "--set",
                "image=forebay:old",
            ]);
            helm(&["upgrade", "forebay", CHART, mode, "--set", image]);
            assert!(take_manifest() == expected, "{mode} with {values}");
        }
    }
}
