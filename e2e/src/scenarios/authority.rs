//! What labels and edits do not give: a Dataset without a grant, workers in a status, the Secrets of others.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Trial};

const OTHERS: &str = "authority-others";
/// May write Datasets, and not read Secrets.
const EDITOR: &str = "authority-editor";

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    trial.data("authority", 1 << 20, 3)?;
    trial.cluster("authority")?;
    let close = r#"{"spec":{"access":{"namespaces":[]}}}"#;
    kubectl.run(&[
        "patch",
        "cachecluster/authority",
        "--type=merge",
        "-p",
        close,
    ])?;
    trial.dataset(
        "default",
        "authority",
        "authority",
        "authority",
        "minio-credentials",
    )?;
    trial.ready("default", "authority")?;
    kubectl.wait(&["cachecluster/authority"], "condition=Ready", PATIENCE)?;

    // A Dataset without a grant, and a claim with the labels of one that is served.
    kubectl.run(&["create", "namespace", OTHERS])?;
    trial.dataset(
        OTHERS,
        "mine",
        "authority",
        "authority",
        "minio-credentials",
    )?;
    let uid = |what: &str, namespace: &str| {
        kubectl.run(&[
            "get",
            what,
            "-n",
            namespace,
            "-o",
            "jsonpath={.metadata.uid}",
        ])
    };
    let (dataset, cluster) = (
        uid("dataset/mine", OTHERS)?,
        uid("cachecluster/authority", "default")?,
    );
    kubectl.apply(&format!(
        r#"
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: mine
  namespace: {OTHERS}
  labels: {{app.kubernetes.io/managed-by: forebay-operator, forebay.io/dataset: {dataset}, forebay.io/dataset-name: mine}}
spec:
  accessModes: [ReadOnlyMany]
  storageClassName: ""
  resources: {{requests: {{storage: 1Mi}}}}
---
apiVersion: v1
kind: Pod
metadata:
  name: worker
  namespace: {OTHERS}
  labels:
    app.kubernetes.io/managed-by: forebay-operator
    app.kubernetes.io/instance: authority
    app.kubernetes.io/component: worker
    forebay.io/cluster: {cluster}
    forebay.io/group: another
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - {{name: worker, image: "local/busybox:none", imagePullPolicy: Never}}
"#
    ))?;
    let reason = [
        "get",
        "dataset/mine",
        "-n",
        OTHERS,
        "-o",
        "jsonpath={.status.conditions[?(@.type==\"Ready\")].reason}",
    ];
    kubectl.until("a claim is no grant", PATIENCE, &reason, |reason| {
        reason == "NotGranted"
    })?;
    let volume = format!("pv/forebay-{dataset}");
    let volume = kubectl.run(&["get", &volume, "--ignore-not-found", "-o", "name"])?;
    ensure!(volume.is_empty(), "a Dataset without a grant has {volume}");
    kubectl.wait(
        &["-n", OTHERS, "pod/worker"],
        "condition=PodScheduled",
        PATIENCE,
    )?;

    // The Secret beside a mount is for the store that is named there, and for no other.
    let verbs = [
        "--verb=get,patch",
        "--resource=datasets.forebay.io,cacheclusters.forebay.io",
    ];
    kubectl.run(&[&["create", "role", EDITOR][..], &verbs[..]].concat())?;
    let role = format!("--role={EDITOR}");
    let user = format!("--user={EDITOR}");
    kubectl.run(&["create", "rolebinding", EDITOR, &role, &user])?;
    let edit = |path: &str, value: &str| {
        let patch = format!(
            r#"[{{"op": "replace", "path": "/spec/mounts/0/{path}", "value": "{value}"}}]"#
        );
        let dataset = ["patch", "dataset/authority", "--type=json", "-p", &patch];
        kubectl.run(&[&dataset[..], &["--as", EDITOR][..]].concat())
    };
    edit("sync", "5m")?;
    for (path, value) in [
        ("uri", "s3://elsewhere"),
        ("options/endpoint", "http://elsewhere:9000"),
    ] {
        let why = edit(path, value)
            .err()
            .map_or(String::new(), |e| e.to_string());
        ensure!(why.contains("may not read"), "{path} was changed: {why}");
    }

    for auth in [
        "secretRef: {name: minio-credentials}",
        "serviceAccountName: default",
    ] {
        let store = format!("uri: 's3://elsewhere', auth: {{{auth}}}");
        let backup = format!("backup: {{{store}, schedule: {{cron: '0 3 * * *'}}}}");
        is_refused(trial, &backup, "backups can only use")?;
        let restore =
            format!("restoreFrom: {{{store}, cluster: 0b9c3c1e-6f0a-4c1b-9d53-2a7e5f8d4c10}}");
        is_refused(trial, &restore, "restoreFrom can only use")?;
    }
    is_refused(
        trial,
        "template: {spec: {serviceAccountName: admin}}",
        "you may not create those of admin",
    )?;

    // Whoever may edit in a namespace may use Datasets there, and run nothing on nodes.
    let bound = format!("--user={EDITOR}-of-all");
    let edits = [
        "create",
        "rolebinding",
        "authority-edits",
        "--clusterrole=edit",
    ];
    kubectl.run(&[&edits[..], &[bound.as_str()][..]].concat())?;
    let who = format!("{EDITOR}-of-all");
    let datasets = [
        "auth",
        "can-i",
        "create",
        "datasets.forebay.io",
        "--as",
        &who,
    ];
    let yes = |said: &str| said.trim() == "yes";
    kubectl.until("who may edit may create Datasets", PATIENCE, &datasets, yes)?;
    let clusters = [
        "auth",
        "can-i",
        "create",
        "cacheclusters.forebay.io",
        "--as",
        &who,
    ];
    // kubectl fails if the answer is no.
    let refused = kubectl.run(&clusters).is_err();
    ensure!(refused, "who may edit may create CacheClusters");
    trial.delete("default", &["rolebinding", "authority-edits"])?;

    // Were the pod one of the cluster's, two groups would share its node.
    let degraded = [
        "get",
        "cachecluster/authority",
        "-o",
        "jsonpath={.status.conditions[?(@.type==\"Degraded\")].reason}",
    ];
    let healthy = |reason: &str| reason == "Healthy";
    kubectl.until("the CacheCluster is healthy", PATIENCE, &degraded, healthy)?;

    // Nor does the Dataset without a grant keep the cluster.
    trial.delete("default", &["dataset/authority"])?;
    trial.delete("default", &["cachecluster/authority"])?;
    trial.delete("default", &["role", EDITOR])?;
    trial.delete("default", &["rolebinding", EDITOR])?;
    trial.delete("default", &["namespace", OTHERS])?;
    Ok("a claim, a pod, an edit and a reference by strangers had no effect".to_owned())
}

/// Fails unless the editor is told `why` when setting a field of the masters.
fn is_refused(trial: &Trial, field: &str, why: &str) -> anyhow::Result<()> {
    let patch = format!("spec: {{masters: {{{field}}}}}");
    let patched = trial.kubectl.run(&[
        "patch",
        "cachecluster/authority",
        "--type=merge",
        "-p",
        &patch,
        "--as",
        EDITOR,
    ]);
    ensure!(
        format!("{patched:?}").contains(why),
        "with {field}: {patched:?}"
    );
    Ok(())
}
