//! A namespace is deleted with a CacheCluster, Datasets and pods that read.

use anyhow::ensure;
use forebay_testkit::kubernetes::{PATIENCE, Reader, Trial, bucket, secret};
use std::time::{Duration, Instant};

const TEAM: &str = "namespace-team";
const LIMIT: Duration = Duration::from_secs(30);

pub(super) fn run(trial: &Trial) -> anyhow::Result<String> {
    let kubectl = &trial.kubectl;
    let (big, _) = trial.data("namespace", 64 << 20, 100)?;
    kubectl.run(&["create", "namespace", TEAM])?;
    let own = secret("minio-credentials", bucket::PASSWORD);
    kubectl.apply(&own.replace("namespace: default", &format!("namespace: {TEAM}")))?;
    kubectl.apply(&format!(
        r"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {{name: cache, namespace: {TEAM}}}
spec:
  workers:
  - name: default
    tiers:
    - {{medium: SSD, quota: 2Gi, hostPath: /var/lib/forebay, minFreePercent: 0}}
"
    ))?;
    for name in ["one", "two"] {
        kubectl.apply(&format!(
            r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {{name: {name}, namespace: {TEAM}}}
spec:
  clusterRef: {{name: cache}}
  mounts:
  - uri: s3://namespace/set
    options: {{endpoint: "http://minio.default:9000", pathStyle: true}}
    auth: {{secretRef: {{name: minio-credentials}}}}
"#
        ))?;
        trial.ready(TEAM, name)?;
    }
    for (n, node) in trial.nodes.iter().enumerate() {
        for claim in ["one", "two"] {
            let name = format!("{claim}-{n}");
            let reader = Reader::start(kubectl, TEAM, &name, claim, Some(node), &big)?;
            reader.reads_on(PATIENCE)?;
        }
    }
    let begun = Instant::now();
    kubectl.run(&["delete", "namespace", TEAM, "--wait=false"])?;
    let there = ["get", "namespace", TEAM, "--ignore-not-found", "-o", "name"];
    kubectl.until("the namespace is gone", PATIENCE, &there, |left| {
        left.trim().is_empty()
    })?;
    let took = begun.elapsed();
    let volumes = [
        "get",
        "pv",
        "-o",
        "jsonpath={.items[?(@.spec.csi.driver==\"csi.forebay.io\")].metadata.name}",
    ];
    kubectl.until("no volume is left", PATIENCE, &volumes, |left| {
        left.trim().is_empty()
    })?;
    trial.erased()?;
    ensure!(took <= LIMIT, "the namespace was gone only after {took:?}");
    Ok(format!(
        "gone after {:.0} s; disks erased after {:.0} s",
        took.as_secs_f64(),
        begun.elapsed().as_secs_f64()
    ))
}
