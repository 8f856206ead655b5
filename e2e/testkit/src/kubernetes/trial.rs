//! What all scenarios start from: Forebay installed, a bucket, and the names of the nodes.

use super::{
    Kubectl, Reader, ThrowAway,
    bucket::{self, Bucket},
};
use crate::{http::metric, s3::Content};
use anyhow::{Context, ensure};
use std::time::Duration;

/// How long anything may take that is not measured.
pub const PATIENCE: Duration = Duration::from_mins(2);

/// The kustomization of this version, from the root of the repository.
pub const MANIFESTS: &str = "manifests/default";

/// Forebay on a cluster.
pub struct Trial {
    /// The administrator of the cluster.
    pub kubectl: Kubectl,
    /// Let go before the cluster is taken down: what leads to it would complain.
    pub bucket: Bucket,
    /// Where nodes can be reached from outside.
    pub throw_away: Option<ThrowAway>,
    /// The names of its nodes.
    pub nodes: Vec<String>,
    /// The kustomization that was installed at the start.
    pub manifests: String,
}

impl Trial {
    /// Installs Forebay from the kustomization `manifests`, and starts the bucket.
    pub fn start(
        kubectl: Kubectl,
        throw_away: Option<ThrowAway>,
        manifests: &str,
    ) -> anyhow::Result<Trial> {
        kubectl.run(&["apply", "--server-side", "-k", manifests])?;
        let names = kubectl.run(&["get", "nodes", "-o", "jsonpath={.items[*].metadata.name}"])?;
        let nodes: Vec<String> = names.split_whitespace().map(str::to_owned).collect();
        ensure!(!nodes.is_empty(), "the cluster has no nodes");
        for what in ["deployment/forebay-operator", "daemonset/forebay-node"] {
            let args = [
                "rollout",
                "status",
                "-n",
                "forebay-system",
                what,
                "--timeout=120s",
            ];
            kubectl.run(&args)?;
        }
        let keepers = [
            "pod",
            "-n",
            "forebay-system",
            "-l",
            "app.kubernetes.io/component=keeper",
        ];
        kubectl.wait(&keepers, "condition=Ready", PATIENCE)?;
        let bucket = Bucket::start(&kubectl)?;
        let secret = secret("minio-credentials", bucket::PASSWORD);
        kubectl.apply(&secret)?;
        Ok(Trial {
            kubectl,
            bucket,
            throw_away,
            nodes,
            manifests: manifests.to_owned(),
        })
    }

    /// A bucket of its own with a file `big` and some small ones; the hash of `big`, and how many bytes there are.
    pub fn data(&self, bucket: &str, big: u64, small: u64) -> anyhow::Result<(String, u64)> {
        self.bucket.make(bucket)?;
        let content: Content = self.bucket.fill(&format!("/{bucket}/set/big"), big, big)?;
        for n in 0..small {
            self.bucket
                .fill(&format!("/{bucket}/set/dir/f{n:03}"), n, 50_000)?;
        }
        Ok((bucket::sha256(&content)?, big + small * 50_000))
    }

    /// A CacheCluster with one master.
    pub fn cluster(&self, name: &str) -> anyhow::Result<()> {
        self.cluster_on(name, "{}")
    }

    /// A CacheCluster with one master, and workers on nodes with these labels.
    pub fn cluster_on(&self, name: &str, labels: &str) -> anyhow::Result<()> {
        self.kubectl.apply(&format!(
            r#"
apiVersion: forebay.io/v1alpha1
kind: CacheCluster
metadata: {{name: {name}, namespace: default}}
spec:
  masters: {{replicas: 1}}
  workers:
  - name: default
    nodeSelector: {labels}
    tiers:
    - {{medium: SSD, quota: 2Gi, hostPath: /var/lib/forebay, minFreePercent: 0}}
  access: {{namespaces: ["*"]}}
  allowedEndpoints: [minio.default]
"#
        ))
    }

    /// A Dataset of a bucket.
    pub fn dataset(
        &self,
        namespace: &str,
        name: &str,
        cluster: &str,
        bucket: &str,
        secret: &str,
    ) -> anyhow::Result<()> {
        self.kubectl.apply(&format!(
            r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {{name: {name}, namespace: {namespace}}}
spec:
  clusterRef: {{name: {cluster}, namespace: default}}
  mounts:
  - uri: s3://{bucket}/set
    options: {{endpoint: "http://minio.default:9000", pathStyle: true}}
    auth: {{secretRef: {{name: {secret}}}}}
"#
        ))
    }

    /// A Dataset with `write: {mode: through}` that is ready. Its cluster and bucket have the same name.
    pub fn writable_dataset(&self, name: &str) -> anyhow::Result<()> {
        self.dataset_with_write(name, name, name, "{mode: through}")?;
        self.ready("default", name)
    }

    /// A Dataset of a bucket, with `write` as the YAML of that field.
    pub fn dataset_with_write(
        &self,
        name: &str,
        cluster: &str,
        bucket: &str,
        write: &str,
    ) -> anyhow::Result<()> {
        self.kubectl.apply(&format!(
            r#"
apiVersion: forebay.io/v1alpha1
kind: Dataset
metadata: {{name: {name}, namespace: default}}
spec:
  clusterRef: {{name: {cluster}}}
  write: {write}
  mounts:
  - uri: s3://{bucket}/set
    options: {{endpoint: "http://minio.default:9000", pathStyle: true}}
    auth: {{secretRef: {{name: minio-credentials}}}}
"#
        ))
    }

    /// The node that the bucket is on.
    pub fn bucket_node(&self) -> anyhow::Result<String> {
        let args = ["get", "pod/minio", "-o", "jsonpath={.spec.nodeName}"];
        self.kubectl.run(&args)
    }

    /// Waits until a Dataset is ready.
    pub fn ready(&self, namespace: &str, name: &str) -> anyhow::Result<()> {
        let dataset = format!("dataset/{name}");
        self.kubectl
            .wait(&["-n", namespace, &dataset], "condition=Ready", PATIENCE)
    }

    /// Waits until the condition Degraded of a Dataset has this reason.
    pub fn degraded(&self, name: &str, reason: &str) -> anyhow::Result<()> {
        let condition = r#"-o=jsonpath={.status.conditions[?(@.type=="Degraded")]}"#;
        let has_it = |found: &str| found.contains(&format!(r#""reason":"{reason}""#));
        let get = ["get", "dataset", name, condition];
        self.kubectl.until(reason, PATIENCE, &get, has_it).map(drop)
    }

    /// The pod of a cluster's leader, once all masters run, so that its loss leaves a quorum.
    pub fn leader(&self, cluster: &str) -> anyhow::Result<String> {
        let kubectl = &self.kubectl;
        let find = |pods: &str| {
            let mut leader = None;
            for pod in pods.split_whitespace() {
                let path = format!("/api/v1/namespaces/default/pods/{pod}:7001/proxy/metrics");
                let metrics = kubectl.run(&["get", "--raw", &path]).ok()?;
                if metric(&metrics, "forebay_master_raft_is_leader") > 0.0 {
                    leader = Some(pod.to_owned());
                }
            }
            leader
        };
        let names = "-o=jsonpath={.items[*].metadata.name}";
        let masters =
            format!("app.kubernetes.io/instance={cluster},app.kubernetes.io/component=master");
        let list = ["get", "pod", "-l", &masters, names];
        let pods = kubectl.until("a leader", PATIENCE, &list, |pods| find(pods).is_some())?;
        find(&pods).context("the leader changed without a fault")
    }

    /// Starts a reader on every node.
    pub fn readers(&self, claim: &str, big: &str) -> anyhow::Result<Vec<Reader>> {
        let each = self.nodes.iter().map(|node| {
            let name = format!("{claim}-on-{node}");
            Reader::start(&self.kubectl, "default", &name, claim, Some(node), big)
        });
        each.collect()
    }

    /// Reads everything in a pod; how many bytes that are.
    pub fn read_all(&self, claim: &str) -> anyhow::Result<u64> {
        let read = "find /data -type f -print0 | xargs -0 cat | wc -c";
        let count = self.script(claim, &self.nodes[0], read)?;
        count.trim().parse().context("wc counts")
    }

    /// Runs a line of shell in a pod of a node, with a claim at `/data`; what it printed.
    pub fn script(&self, claim: &str, node: &str, line: &str) -> anyhow::Result<String> {
        let pod = format!("{claim}-script");
        self.kubectl.apply(&format!(
            r"
apiVersion: v1
kind: Pod
metadata: {{name: {pod}, namespace: default}}
spec:
  restartPolicy: Never
  nodeName: {node}
  containers:
  - name: script
    image: local/busybox:1
    imagePullPolicy: IfNotPresent
    command: [sh, -c, 'set -eo pipefail; {line}']
    volumeMounts: [{{name: data, mountPath: /data}}]
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: {claim}}}}}]
"
        ))?;
        let name = format!("pod/{pod}");
        let phase = ["get", &name, "-o", "jsonpath={.status.phase}"];
        let phase = self
            .kubectl
            .until("the pod ends", 3 * PATIENCE, &phase, |phase| {
                ["Succeeded", "Failed"].contains(&phase)
            })?;
        let said = self.kubectl.run(&["logs", &pod])?;
        ensure!(phase == "Succeeded", "'{line}' has failed: {said}");
        self.delete("default", &[&name])?;
        Ok(said)
    }

    /// Bytes that the workers of a cluster have had from the store since they started.
    pub fn fetched(&self, cluster: &str) -> anyhow::Result<u64> {
        self.worker_total(cluster, "forebay_worker_from_ufs_bytes_total")
    }

    /// The sum of a counter without labels over the workers of a cluster.
    pub fn worker_total(&self, cluster: &str, metric: &str) -> anyhow::Result<u64> {
        let label =
            format!("app.kubernetes.io/instance={cluster},app.kubernetes.io/component=worker");
        let names = "jsonpath={.items[*].metadata.name}";
        let pods = self
            .kubectl
            .run(&["get", "pods", "-l", &label, "-o", names])?;
        let mut sum = 0;
        for pod in pods.split_whitespace() {
            let path = format!("/api/v1/namespaces/default/pods/{pod}:7101/proxy/metrics");
            let metrics = self.kubectl.run(&["get", "--raw", &path])?;
            let value = metrics
                .lines()
                .find_map(|line| line.strip_prefix(metric)?.strip_prefix(' '));
            let value = value.and_then(|value| value.parse::<u64>().ok());
            sum += value.with_context(|| format!("no {metric} in the metrics of {pod}"))?;
        }
        Ok(sum)
    }

    /// Deletes objects; returns when they are gone.
    pub fn delete(&self, namespace: &str, what: &[&str]) -> anyhow::Result<()> {
        let mut args = vec!["delete", "-n", namespace, "--timeout=90s"];
        args.extend(what);
        self.kubectl.run(&args).map(drop)
    }

    /// Waits until nothing of deleted CacheClusters is on the disks of nodes but empty directories: a pod cannot remove its own
    /// mount point.
    pub fn erased(&self) -> anyhow::Result<()> {
        let erasing = [
            "get",
            "daemonset,configmap",
            "-n",
            "forebay-system",
            "-l",
            "app.kubernetes.io/component in (eraser,footprint)",
            "-o",
            "name",
        ];
        self.kubectl.until(
            "every node has erased its disks",
            PATIENCE,
            &erasing,
            |left| left.trim().is_empty(),
        )?;
        let Some(cluster) = &self.throw_away else {
            return Ok(());
        };
        for node in &self.nodes {
            let find =
                r#"find /var/lib/forebay /run/forebay -mindepth 2 -path "*-*-*-*-*/*" | head -n 5"#;
            let left = cluster.on_node(node, find)?;
            ensure!(left.is_empty(), "the disk of {node} still has {left}");
        }
        Ok(())
    }

    /// The state of everything, for whoever looks for the reason of a failure.
    pub fn describe(&self) -> String {
        let asked: [&[&str]; 5] = [
            &[
                "get",
                "cacheclusters,datasets,pvc,pv,pods",
                "-A",
                "-o",
                "wide",
            ],
            &["get", "events", "-A", "--field-selector", "type=Warning"],
            &[
                "logs",
                "-n",
                "forebay-system",
                "deployment/forebay-operator",
                "--tail=40",
            ],
            &[
                "logs",
                "-n",
                "forebay-system",
                "-l",
                "app.kubernetes.io/component=node",
                "--all-containers",
                "--prefix",
                "--tail=30",
            ],
            &[
                "logs",
                "-n",
                "default",
                "-l",
                "app.kubernetes.io/name=forebay",
                "--prefix",
                "--tail=30",
            ],
        ];
        let said = asked.map(|args| {
            let said = self
                .kubectl
                .run(args)
                .unwrap_or_else(|error| error.to_string());
            format!("$ kubectl {}\n{said}\n", args.join(" "))
        });
        said.concat()
    }
}

/// A Secret with MinIO's credentials, the password being this.
pub fn secret(name: &str, password: &str) -> String {
    format!(
        r"
apiVersion: v1
kind: Secret
metadata: {{name: {name}, namespace: default}}
stringData: {{AWS_ACCESS_KEY_ID: {}, AWS_SECRET_ACCESS_KEY: {password}}}
",
        bucket::USER
    )
}
