//! Masters in number, and their volumes.

use super::{CLUSTER, bind, cluster_says, operator, settings, until};
use crate::{api_server::ApiServer, master, process::port};
use forebay_crds::CacheCluster;
use forebay_operator::Settings;
use forebay_service::Shutdown;
use forebay_testkit::http::get;
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, PersistentVolumeClaim, Pod, ResourceQuota, Secret},
};
use kube::Api;
use std::{sync::Arc, time::Duration};

/// From one master to three and back: the quorum follows, and pods go last. The node of the first may leave only meanwhile.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kube-apiserver and forebay"]
async fn masters_come_and_go() {
    let server = ApiServer::start().await;
    let admin = server.client("admin");
    let shutdown = Shutdown::new();
    let ports = [port(), port(), port()];
    let told = Settings {
        dial: Arc::new(move |_, id| format!("127.0.0.1:{}", ports[id as usize - 1]).parse()),
        ..settings(ports[0])
    };
    let issuer = told.certificates;
    operator(server.client("operator"), told, &shutdown);
    server.apply(CLUSTER);
    let clusters: Api<CacheCluster> = Api::namespaced(admin.clone(), "default");
    let sets: Api<StatefulSet> = Api::namespaced(admin.clone(), "default");
    let secrets: Api<Secret> = Api::namespaced(admin.clone(), "default");
    let maps: Api<ConfigMap> = Api::namespaced(admin.clone(), "default");
    let pods: Api<Pod> = Api::namespaced(admin.clone(), "default");
    until(&sets, "demo-master", "there", |set| set.is_some()).await;
    let key = secrets.get("demo-seal").await.unwrap().data.unwrap()["key"]
        .0
        .clone();
    let mut masters = Vec::new();
    let mut start = async |id: usize, of: usize| {
        let toml = maps.get("demo-master").await.unwrap().data.unwrap()["master.toml"].clone();
        let dir = server.dir.path().join(format!("master-{id}"));
        let pod = format!("demo-master-{id}");
        until(&pods, &pod, "there", |pod| pod.is_some()).await;
        let pass = server.pass(issuer, &pod);
        masters.push(master::start(&dir, &toml, &key, &ports[..of], id, &pass));
    };
    start(1, 1).await;
    cluster_says(&clusters, "Ready", "False", "NoNodes").await;
    server.apply("apiVersion: v1\nkind: Node\nmetadata: {name: n1}\nspec: {unschedulable: true}\n");
    bind(&admin, "demo-master-1").await;
    let is_removable = |expected: bool| {
        move |cluster: Option<&CacheCluster>| {
            let drain = cluster.and_then(|c| c.status.as_ref()?.drains.first());
            drain.is_some_and(|it| it.complete == expected && it.message.is_none() == expected)
        }
    };
    until(&clusters, "demo", "tied to n1", is_removable(false)).await;
    server.apply("apiVersion: v1\nkind: Node\nmetadata: {name: n2}\nspec: {unschedulable: true}\n");
    let is_complete = r#"--for=jsonpath={.status.drains[?(@.node=="n2")].complete}=true"#;
    server.kubectl(&["wait", "cachecluster/demo", is_complete]);
    backups_are_announced(&server).await;
    let scale = |replicas: u32| {
        let patch = format!(r#"{{"spec": {{"masters": {{"replicas": {replicas}}}}}}}"#);
        server.kubectl(&[
            "patch",
            "cachecluster",
            "demo",
            "--type=merge",
            "-p",
            &patch,
        ]);
    };
    scale(3);
    let replicas = |wanted: i32| {
        move |set: Option<&StatefulSet>| set.and_then(|s| s.spec.as_ref()?.replicas) == Some(wanted)
    };
    until(&sets, "demo-master", "three", replicas(3)).await;
    start(2, 3).await;
    start(3, 3).await;
    let ready = |wanted: u32| {
        move |cluster: Option<&CacheCluster>| {
            let masters = cluster.and_then(|c| c.status.as_ref()?.masters.as_ref());
            masters.is_some_and(|m| m.ready == wanted && m.replicas == wanted)
        }
    };
    until(&clusters, "demo", "three that serve", ready(3)).await;
    until(&clusters, "demo", "free of n1", is_removable(true)).await;
    scale(1);
    until(&sets, "demo-master", "one", replicas(1)).await;
    until(&clusters, "demo", "one that serves", ready(1)).await;
    shutdown.finish().await;
}

/// The leader learns of a backup that cannot even start, so that it can list it as late.
async fn backups_are_announced(server: &ApiServer) {
    let backup = r#"{"schedule": {"cron": "0 * * * *"}, "uri": "s3://b", "auth": {"secretRef": {"name": "none"}}}"#;
    let patch = format!(r#"{{"spec": {{"masters": {{"backup": {backup}}}}}}}"#);
    server.kubectl(&["patch", "cachecluster/demo", "--type=merge", "-p", &patch]);
    let http = std::fs::read_to_string(server.dir.path().join("master-1/http")).unwrap();
    let is_told = || get(&http, "/metrics").is_some_and(|(_, all)| all.contains("SetBackupDue"));
    let told = async {
        while !is_told() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), told)
        .await
        .unwrap();
}

/// Nobody looks at the events of a StatefulSet: that its pods are refused stands in the status of the cluster.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kube-apiserver"]
async fn pods_that_a_quota_refuses_are_told() {
    let server = ApiServer::start().await;
    let shutdown = Shutdown::new();
    operator(server.client("operator"), settings(port()), &shutdown);
    server.apply(
        "apiVersion: v1\nkind: ResourceQuota\nmetadata: {name: none, namespace: default}\nspec: {hard: {pods: \"0\"}}\n",
    );
    let quotas: Api<ResourceQuota> = Api::namespaced(server.client("admin"), "default");
    until(&quotas, "none", "in force", |quota| {
        quota.is_some_and(|quota| quota.status.as_ref().is_some_and(|s| s.hard.is_some()))
    })
    .await;
    server.apply(CLUSTER);
    let clusters: Api<CacheCluster> = Api::namespaced(server.client("admin"), "default");
    cluster_says(&clusters, "Ready", "False", "PodsRefused").await;
    let conditions = clusters
        .get("demo")
        .await
        .unwrap()
        .status
        .unwrap()
        .conditions;
    let rollout = conditions.iter().find(|it| it.type_ == "Progressing");
    let waits = &rollout.unwrap().message;
    assert!(
        waits.starts_with("demo-master: its pods are refused"),
        "{waits}"
    );
    shutdown.finish().await;
}

/// Larger volumes are asked for in the claims that are there.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kube-apiserver"]
async fn volumes_of_masters_grow() {
    let server = ApiServer::start().await;
    let admin = server.client("admin");
    let shutdown = Shutdown::new();
    operator(server.client("operator"), settings(port()), &shutdown);
    let cluster = |size: &str| {
        let masters =
            format!("spec:\n  masters: {{storage: {{size: {size}, storageClassName: grows}}}}");
        CLUSTER.replace("spec:", &masters)
    };
    server.apply(
        "
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: grows}
provisioner: example.com/grows
allowVolumeExpansion: true
",
    );
    server.apply(&cluster("1Gi"));
    let claims: Api<PersistentVolumeClaim> = Api::namespaced(admin.clone(), "default");
    let name = "data-demo-master-1";
    until(&claims, name, "there", |claim| claim.is_some()).await;
    // What a provisioner would do.
    server.apply(
        "
apiVersion: v1
kind: PersistentVolume
metadata: {name: grows}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: grows
  claimRef: {namespace: default, name: data-demo-master-1}
  hostPath: {path: /nowhere}
",
    );
    until(&claims, name, "bound", |claim| {
        let status = claim.and_then(|c| c.status.as_ref());
        status.and_then(|s| s.phase.as_deref()) == Some("Bound")
    })
    .await;
    server.apply(&cluster("3Gi"));
    until(&claims, name, "as large as wanted", |claim| {
        let spec = claim.and_then(|c| c.spec.as_ref());
        let resources = spec.and_then(|s| s.resources.as_ref());
        let requests = resources.and_then(|r| r.requests.as_ref());
        requests.is_some_and(|r| r["storage"].0 == "3Gi")
    })
    .await;
    shutdown.finish().await;
}

/// The rules of the constraint `restricted-v2` that concern our pods. The range is that of the namespace.
const RESTRICTED: &str = r"
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: restricted}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [''], apiVersions: [v1], resources: [pods], operations: [CREATE]}]
  validations:
  - expression: object.spec.securityContext.?runAsUser.orValue(1000680000) / 10000 == 100068
  - expression: object.spec.securityContext.?fsGroup.orValue(1000690000) == 1000690000
  - expression: object.spec.securityContext.seccompProfile.type == 'RuntimeDefault'
  - expression: object.spec.?volumes.orValue([]).all(v, !has(v.hostPath))
  - expression: >-
      !has(object.spec.initContainers) && object.spec.containers.all(c, !has(c.securityContext.runAsUser) &&
      !c.securityContext.allowPrivilegeEscalation && !has(c.securityContext.capabilities.add))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: restricted}
spec: {policyName: restricted, validationActions: [Deny]}
";

/// The namespace gets its ranges late, as a new one of OpenShift does.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs kube-apiserver"]
async fn operator_and_masters_run_as_users_that_openshift_admits() {
    let server = ApiServer::start().await;
    let shutdown = Shutdown::new();
    server.apply(RESTRICTED);
    let template =
        "get deployment/forebay-operator -n forebay-system -o=jsonpath={.spec.template.spec}";
    let spec = server.kubectl(&template.split(' ').collect::<Vec<_>>());
    let pod = |spec: &str| {
        format!(
            r#"{{"apiVersion": "v1", "kind": "Pod", "metadata": {{"name": "p", "namespace": "forebay-system"}}, "spec": {spec}}}"#
        )
    };
    let fixed = pod(&spec.replace(r#""runAsNonRoot":true"#, r#""runAsUser":65532"#));
    // The API server takes a moment to load the policy.
    let is_enforced = || {
        server
            .refusal("admin", &fixed)
            .is_some_and(|why| why.contains("runAsUser"))
    };
    assert!(
        (0..300).any(|_| is_enforced()),
        "the policy is not enforced"
    );
    assert_eq!(server.refusal("admin", &pod(&spec)), None);

    operator(server.client("operator"), settings(port()), &shutdown);
    server.apply(CLUSTER);
    let clusters: Api<CacheCluster> = Api::namespaced(server.client("admin"), "default");
    cluster_says(&clusters, "Ready", "False", "PodsRefused").await;
    let users = "openshift.io/sa.scc.uid-range=1000680000/10000";
    let groups = "openshift.io/sa.scc.supplemental-groups=1000690000/10000";
    server.kubectl(&["annotate", "namespace", "default", users, groups]);
    let pods: Api<Pod> = Api::namespaced(server.client("admin"), "default");
    until(&pods, "demo-master-1", "admitted", |pod| pod.is_some()).await;
    shutdown.finish().await;
}
