//! A CacheCluster that other namespaces use.

use super::{CLUSTER, dataset, dataset_says, operator, settings, until};
use crate::{api_server::ApiServer, process::port};
use forebay_crds::{CacheCluster, Dataset};
use forebay_service::Shutdown;
use kube::Api;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kube-apiserver"]
async fn a_dataset_without_a_cluster_gets_the_default_one_and_keeps_it() {
    let server = ApiServer::start().await;
    let shutdown = Shutdown::new();
    operator(server.client("operator"), settings(port()), &shutdown);
    let clusters: Api<CacheCluster> = Api::namespaced(server.client("admin"), "default");
    let datasets: Api<Dataset> = Api::namespaced(server.client("admin"), "team");
    let in_team = |manifest: &str| manifest.replace("namespace: default", "namespace: team");
    let unnamed =
        in_team(&dataset("127.0.0.1:1", "bucket")).replace("  clusterRef: {name: demo}\n", "");
    let shared = CLUSTER.replace("spec:", "spec:\n  access: {namespaces: [team]}");
    let default = shared.replace("spec:", "spec:\n  isDefault: true");
    server.kubectl(&["create", "namespace", "team"]);
    server.apply(&shared);
    server.apply(&unnamed);
    dataset_says(&datasets, "imagenet", "Ready", "False", "ClusterNotFound").await;

    let binding = "create rolebinding owner --clusterrole=forebay-cluster-owner --user=alice";
    server.kubectl(&binding.split(' ').collect::<Vec<_>>());
    let refusal = server.refusal("alice", &default).unwrap();
    assert!(refusal.contains("in all namespaces"), "{refusal}");
    server.apply(&default);
    assert_eq!(
        server.refusal("alice", &default.replace("64Mi", "1Gi")),
        None
    );
    assert!(
        server
            .refusal("alice", &default.replace("[team]", "['*']"))
            .is_some()
    );
    dataset_says(&datasets, "imagenet", "Ready", "False", "MastersStarting").await;
    until(&clusters, "demo", "used", |cluster| {
        let users = cluster.and_then(|it| it.status.as_ref()?.used_by.as_ref());
        users.is_some_and(|users| users.count() == 1)
    })
    .await;

    server.apply(&in_team(CLUSTER).replace("name: demo", "name: default"));
    server.apply(&unnamed.replace("imagenet", "later"));
    server.apply(&unnamed.replace("s3://bucket", "s3://edited"));
    for (name, generation, expected) in [("imagenet", 2, Some("demo")), ("later", 1, None)] {
        until(&datasets, name, "at its cluster", |dataset| {
            dataset
                .and_then(|it| it.status.as_ref())
                .is_some_and(|status| {
                    status.observed_generation == Some(generation)
                        && status.default_cluster.as_ref().map(|it| it.name.as_str()) == expected
                })
        })
        .await;
    }
    shutdown.finish().await;
}
