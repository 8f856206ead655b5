//! Version 0.1 is stopped and upgraded by the steps of `docs/operate/upgrade.md`, and keeps its metadata and cache.

use super::upgrade::{EARLIER, await_members, install};
use anyhow::ensure;
use forebay_testkit::kubernetes::{IMAGE, MANIFESTS, PATIENCE, Trial};

const OBJECTS: &str = r#"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {name: old, namespace: default}
spec:
  masters: {replicas: 3}
  workers:
  - name: default
    tiers: [{medium: SSD, quota: 2Gi, hostPath: /var/lib/forebay}]
---
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {name: old, namespace: default}
spec:
  clusterRef: {name: old}
  mounts:
  - uri: s3://old/set
    options: {endpoint: "http://minio.default:9000", pathStyle: "true", retries: "3"}
    secretRef: {name: minio-credentials}
"#;

const STOP: [&[&str]; 3] = [
    &[
        "-n",
        "forebay-system",
        "--cascade=foreground",
        "deployment/forebay-operator",
        "daemonset/forebay-node",
        "daemonset/forebay-keeper",
    ],
    &[
        "statefulset,daemonset",
        "-A",
        "--cascade=orphan",
        "-l",
        "app.kubernetes.io/managed-by=forebay-operator",
    ],
    &[
        "pod",
        "-A",
        "-l",
        "app.kubernetes.io/name=forebay,app.kubernetes.io/component in (master,worker)",
    ],
];

/// The disk of the test machine may be fuller than later versions allow by default.
const NO_RESERVE: &str =
    r#"[{"op": "add", "path": "/spec/workers/0/tiers/0/minFreePercent", "value": 0}]"#;

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let (_, bytes) = trial.data("old", 8 << 20, 20)?;
    kubectl.apply(OBJECTS)?;
    await_members(trial, "old", EARLIER)?;
    kubectl.wait(&["dset/old", "cc/old"], "condition=Ready", PATIENCE)?;
    ensure!(trial.read_all("old")? == bytes);
    let fs = |args: &[&str]| {
        kubectl.run(
            &[
                &[
                    "exec",
                    "old-master-1",
                    "--",
                    "forebay",
                    "fs",
                    "--master=127.0.0.1:7000",
                ],
                args,
            ]
            .concat(),
        )
    };
    fs(&["pin", "/default/old/big"])?;

    for step in STOP {
        kubectl.run(&[&["delete", "--timeout=120s"], step].concat())?;
    }
    kubectl.run(&[
        "apply",
        "--server-side",
        "--force-conflicts",
        "-f",
        "manifests/chart/crds",
    ])?;
    let reserve = [
        "patch",
        "cc/old",
        "--type=json",
        "-p",
        NO_RESERVE,
        "-o",
        "json",
    ];
    kubectl.until("the new definition applies", PATIENCE, &reserve, |stored| {
        stored.contains("minFreePercent")
    })?;
    install(trial, MANIFESTS)?;
    await_members(trial, "old", IMAGE)?;
    kubectl.wait(&["dset/old", "cc/old"], "condition=Ready", PATIENCE)?;
    kubectl.apply(&OBJECTS[OBJECTS.find("---").unwrap_or(0)..])?;

    ensure!(trial.read_all("old")? == bytes);
    let fetched = trial.fetched("old")?;
    ensure!(fetched == 0, "{fetched} bytes were fetched again");
    let location = kubectl.run(&[
        "exec",
        "old-master-1",
        "--",
        "forebay",
        "fs",
        "location",
        "--json",
        "--master=localhost:7000",
        "/default/old/big",
    ])?;
    ensure!(location.contains(r#""pinned":true"#), "{location}");
    let opens = ["get", "dset/old", "-o", "jsonpath={.status.summary.hits}"];
    kubectl.until("the status has hits", PATIENCE, &opens, |hits| {
        hits.ends_with('%')
    })?;
    Ok("the pin and the cache were kept: nothing was fetched again".to_owned())
}
