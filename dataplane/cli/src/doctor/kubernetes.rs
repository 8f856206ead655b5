//! Checks a Kubernetes cluster through `kubectl`, with its present context: what Forebay needs of it, the
//! installation, and all CacheClusters, Datasets and WarmupPolicies.

use super::{Finding, Verdict, finding, has_passthrough};
use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, de::DeserializeOwned};
use std::{io, process::Stdio, time::Duration};
use tokio::{process::Command, time::timeout};

/// How long the API server may take to respond.
const PATIENCE: Duration = Duration::from_secs(20);

/// Kubelets renew their leases every 10 seconds. A larger difference is one between clocks.
const SKEW: SignedDuration = SignedDuration::from_mins(1);

/// Names in a finding; others are counted.
const NAMED: usize = 3;

/// Other products have Datasets, too.
const RESOURCES: &str = "cacheclusters.forebay.io,datasets.forebay.io,warmuppolicies.forebay.io";

/// The Deployment of the operator.
const OPERATOR: &str = "forebay-operator";

/// Selects what the installation consists of, and the pods of CacheClusters.
const INSTALLATION: &str = "app.kubernetes.io/name=forebay";

#[derive(Deserialize)]
struct List<T> {
    items: Vec<T>,
}

#[derive(Deserialize)]
struct Metadata {
    name: String,
    #[serde(default)]
    namespace: String,
}

#[derive(Deserialize)]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
    #[serde(default)]
    reason: String,
    #[serde(default)]
    message: String,
}

#[derive(Deserialize)]
struct Node {
    metadata: Metadata,
    status: NodeStatus,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NodeStatus {
    #[serde(default)]
    conditions: Vec<Condition>,
    node_info: NodeInfo,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NodeInfo {
    kernel_version: String,
    operating_system: String,
}

impl Node {
    fn has(&self, condition: &str) -> bool {
        let mut conditions = self.status.conditions.iter();
        conditions.any(|c| c.kind == condition && c.status == "True")
    }
}

#[derive(Deserialize)]
struct Lease {
    metadata: Metadata,
    spec: LeaseSpec,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LeaseSpec {
    renew_time: Option<Timestamp>,
}

#[derive(Deserialize)]
struct Slice {
    #[serde(default)]
    endpoints: Vec<Endpoint>,
}

#[derive(Deserialize)]
struct Endpoint {
    #[serde(default)]
    conditions: EndpointConditions,
}

#[derive(Default, Deserialize)]
struct EndpointConditions {
    ready: Option<bool>,
}

/// A Deployment or DaemonSet.
#[derive(Deserialize)]
struct Workload {
    kind: String,
    metadata: Metadata,
    status: WorkloadStatus,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[derive(Default)]
struct WorkloadStatus {
    replicas: u32,
    ready_replicas: u32,
    desired_number_scheduled: u32,
    number_ready: u32,
}

/// A CacheCluster, Dataset or WarmupPolicy.
#[derive(Deserialize)]
struct Resource {
    kind: String,
    metadata: Metadata,
    #[serde(default)]
    status: ResourceStatus,
}

#[derive(Default, Deserialize)]
struct ResourceStatus {
    #[serde(default)]
    conditions: Vec<Condition>,
}

pub(super) async fn check() -> Vec<Finding> {
    let nodes: Vec<Node> = match get(&["nodes"]).await {
        Ok(nodes) => nodes,
        Err(error) => {
            let text = format!("{error}; check the context of kubectl");
            return vec![finding("kubernetes", Verdict::Problem, text)];
        }
    };
    let mut findings = vec![kernels(&nodes), disks(&nodes)];
    let leases = get(&["leases", "-n", "kube-node-lease"]).await;
    findings.push(of(leases, "clocks", |leases| {
        clocks(&nodes, &leases, Timestamp::now())
    }));
    let service = "kubernetes.io/service-name=kube-dns";
    let slices = get(&["endpointslices", "-n", "kube-system", "-l", service]).await;
    findings.push(of(slices, "dns", |slices| dns(&slices)));
    match get(&["deployments,daemonsets", "-A", "-l", INSTALLATION]).await {
        Ok(workloads) => findings.extend(installation(&workloads)),
        Err(error) => findings.push(finding("installation", Verdict::Problem, error)),
    }
    match get(&[RESOURCES, "-A"]).await {
        Ok(resources) => findings.extend(resources.iter().map(resource)),
        Err(error) => findings.push(finding("resources", Verdict::Problem, error)),
    }
    findings
}

/// The finding of a check, or that its objects cannot be read.
fn of<T>(read: Result<T, String>, name: &str, check: impl FnOnce(T) -> Finding) -> Finding {
    match read {
        Ok(found) => check(found),
        Err(error) => finding(name, Verdict::Warning, format!("not checked: {error}")),
    }
}

/// Objects that `kubectl get` prints.
async fn get<T: DeserializeOwned>(what: &[&str]) -> Result<Vec<T>, String> {
    let mut command = Command::new("kubectl");
    command.arg("get").args(what).args(["-o", "json"]);
    command.stdin(Stdio::null()).kill_on_drop(true);
    let output = match timeout(PATIENCE, command.output()).await {
        Ok(Ok(output)) => output,
        Ok(Err(error)) if error.kind() == io::ErrorKind::NotFound => {
            return Err("kubectl is not installed".to_owned());
        }
        Ok(Err(error)) => return Err(format!("cannot run kubectl: {error}")),
        Err(_) => return Err("the API server does not respond".to_owned()),
    };
    if !output.status.success() {
        let text = String::from_utf8_lossy(&output.stderr);
        return Err(text.lines().last().unwrap_or("kubectl failed").to_owned());
    }
    let list: List<T> = serde_json::from_slice(&output.stdout)
        .map_err(|error| format!("cannot understand the output of kubectl: {error}"))?;
    Ok(list.items)
}

fn kernels(nodes: &[Node]) -> Finding {
    let linux = nodes
        .iter()
        .filter(|node| node.status.node_info.operating_system == "linux");
    let old = linux.filter(|node| !has_passthrough(&node.status.node_info.kernel_version));
    let old: Vec<&str> = old.map(|node| node.metadata.name.as_str()).collect();
    if old.is_empty() {
        let text = format!(
            "{} nodes read cached files directly from the disk",
            nodes.len()
        );
        return finding("kernels", Verdict::Ok, text);
    }
    let text = format!(
        "{} have no FUSE passthrough, so reads are slower: use Linux 6.9 or newer",
        named(&old)
    );
    finding("kernels", Verdict::Warning, text)
}

fn disks(nodes: &[Node]) -> Finding {
    let full = nodes.iter().filter(|node| node.has("DiskPressure"));
    let full: Vec<&str> = full.map(|node| node.metadata.name.as_str()).collect();
    if full.is_empty() {
        return finding("disks", Verdict::Ok, "no node lacks disk space");
    }
    let text = format!(
        "{} lack disk space, and evict pods: delete files, or reduce the quota of the tiers there",
        named(&full)
    );
    finding("disks", Verdict::Problem, text)
}

/// Compares the clocks of the nodes with the one of this machine.
fn clocks(nodes: &[Node], leases: &[Lease], now: Timestamp) -> Finding {
    let ready = |lease: &&Lease| {
        let mut nodes = nodes.iter();
        nodes.any(|node| node.metadata.name == lease.metadata.name && node.has("Ready"))
    };
    let is_off = |lease: &&Lease| {
        let renewed = lease.spec.renew_time;
        renewed.is_some_and(|renewed| now.duration_since(renewed).abs() > SKEW)
    };
    let off = leases.iter().filter(ready).filter(is_off);
    let off: Vec<&str> = off.map(|lease| lease.metadata.name.as_str()).collect();
    if off.is_empty() {
        return finding("clocks", Verdict::Ok, "the clocks of the nodes agree");
    }
    let text = format!(
        "the clocks of {} differ from the one here, and stores refuse signatures with a wrong time: run an NTP service",
        named(&off)
    );
    finding("clocks", Verdict::Problem, text)
}

fn dns(slices: &[Slice]) -> Finding {
    let mut endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
    if slices.is_empty() {
        let text = "not checked: there is no Service kube-dns in kube-system";
        return finding("dns", Verdict::Ok, text);
    }
    // Kubernetes: an unknown state counts as ready.
    if endpoints.any(|endpoint| endpoint.conditions.ready != Some(false)) {
        return finding(
            "dns",
            Verdict::Ok,
            "the DNS service of the cluster is ready",
        );
    }
    let text = "no pod of the DNS service is ready, so masters cannot find each other: kubectl get pods -n kube-system -l k8s-app=kube-dns";
    finding("dns", Verdict::Problem, text)
}

/// The operator and the pods that run on every node.
fn installation(workloads: &[Workload]) -> Vec<Finding> {
    if !workloads.iter().any(|w| w.metadata.name == OPERATOR) {
        let text = "the operator is not installed: helm install forebay manifests/chart -n forebay-system --create-namespace";
        return vec![finding("installation", Verdict::Problem, text)];
    }
    let findings = workloads.iter().map(|workload| {
        let (status, name) = (&workload.status, &workload.metadata.name);
        let (ready, wanted) = match workload.kind.as_str() {
            "DaemonSet" => (status.number_ready, status.desired_number_scheduled),
            _ => (status.ready_replicas, status.replicas),
        };
        let text = format!("{ready} of {wanted} pods are ready");
        if ready == wanted && wanted > 0 {
            return finding(name, Verdict::Ok, text);
        }
        let (kind, namespace) = (workload.kind.to_lowercase(), &workload.metadata.namespace);
        let text = format!("{text}: kubectl describe {kind} -n {namespace} {name}");
        finding(name, Verdict::Problem, text)
    });
    findings.collect()
}

fn resource(resource: &Resource) -> Finding {
    let Metadata { namespace, name } = &resource.metadata;
    let check = format!("{} {namespace}/{name}", resource.kind);
    let conditions = &resource.status.conditions;
    let find = |kind| conditions.iter().find(|c| c.kind == kind);
    let (verdict, condition) = match (find("Ready"), find("Degraded")) {
        (None, _) => {
            let text = "the operator has not seen it yet: check the operator's log";
            return finding(&check, Verdict::Problem, text);
        }
        (Some(ready), _) if ready.status != "True" => (Verdict::Problem, ready),
        (_, Some(degraded)) if degraded.status == "True" => (Verdict::Warning, degraded),
        _ => return finding(&check, Verdict::Ok, "ready"),
    };
    let text = format!("{}: {}", condition.reason, condition.message);
    finding(&check, verdict, text)
}

/// The first names, and the number of the others.
fn named(names: &[&str]) -> String {
    let shown = names[..names.len().min(NAMED)].join(", ");
    match names.len().saturating_sub(NAMED) {
        0 => shown,
        more => format!("{shown} and {more} others"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn read<T: DeserializeOwned>(value: serde_json::Value) -> T {
        serde_json::from_value(value).unwrap()
    }

    fn node(name: &str, kernel: &str, conditions: &[(&str, &str)]) -> Node {
        let conditions = conditions.iter();
        let conditions = conditions.map(|(kind, status)| json!({"type": kind, "status": status}));
        read(json!({
            "metadata": {"name": name},
            "status": {
                "conditions": conditions.collect::<Vec<_>>(),
                "nodeInfo": {"kernelVersion": kernel, "operatingSystem": "linux"},
            },
        }))
    }

    #[test]
    fn nodes_are_named_with_the_remedy() {
        let fine = || {
            node(
                "a",
                "6.18.5",
                &[("Ready", "True"), ("DiskPressure", "False")],
            )
        };
        let bad = || {
            node(
                "b",
                "5.15.0",
                &[("Ready", "True"), ("DiskPressure", "True")],
            )
        };
        assert_eq!(kernels(&[fine()]).verdict, Verdict::Ok);
        assert_eq!(disks(&[fine()]).verdict, Verdict::Ok);
        let nodes = [fine(), bad()];
        assert!(
            kernels(&nodes)
                .text
                .starts_with("b have no FUSE passthrough")
        );
        assert!(disks(&nodes).text.starts_with("b lack disk space"));
        assert_eq!(named(&["a", "b", "c", "d", "e"]), "a, b, c and 2 others");
    }

    #[test]
    fn clocks_of_ready_nodes_are_compared() {
        let now: Timestamp = "2026-01-01T00:10:00Z".parse().unwrap();
        let lease = |name: &str, time: &str| -> Lease {
            read(json!({"metadata": {"name": name}, "spec": {"renewTime": time}}))
        };
        let nodes = [
            node("a", "6.9", &[("Ready", "True")]),
            node("b", "6.9", &[("Ready", "False")]),
        ];
        let dead = lease("b", "2026-01-01T00:00:00.000000Z");
        let good = [lease("a", "2026-01-01T00:09:50.123456Z"), dead];
        assert_eq!(clocks(&nodes, &good, now).verdict, Verdict::Ok);
        let ahead = [lease("a", "2026-01-01T00:15:00.000000Z")];
        assert!(
            clocks(&nodes, &ahead, now)
                .text
                .contains("clocks of a differ")
        );
    }

    #[test]
    fn pods_that_are_missing_are_a_problem() {
        let workloads: Vec<Workload> = read(json!([
            {"kind": "Deployment", "metadata": {"name": "forebay-operator", "namespace": "s"},
             "status": {"replicas": 1, "readyReplicas": 1}},
            {"kind": "DaemonSet", "metadata": {"name": "forebay-node", "namespace": "s"},
             "status": {"desiredNumberScheduled": 3, "numberReady": 2}},
        ]));
        let found = installation(&workloads);
        assert_eq!(found[0].verdict, Verdict::Ok);
        let expected = "2 of 3 pods are ready: kubectl describe daemonset -n s forebay-node";
        assert_eq!(found[1].text, expected);
        assert!(
            installation(&[])[0]
                .text
                .starts_with("the operator is not installed")
        );
        let down: Vec<Slice> = read(json!([{"endpoints": [{"conditions": {"ready": false}}]}]));
        assert_eq!(dns(&down).verdict, Verdict::Problem);
    }

    #[test]
    fn resources_tell_their_condition() {
        let with = |conditions| -> Finding {
            resource(&read(json!({
                "kind": "Dataset", "metadata": {"name": "d", "namespace": "n"},
                "status": {"conditions": conditions},
            })))
        };
        let condition = |kind: &str, status: &str| json!({"type": kind, "status": status, "reason": "R", "message": "m"});
        let denied = with(json!([condition("Ready", "False")]));
        assert_eq!(
            (denied.check.as_str(), denied.text.as_str()),
            ("Dataset n/d", "R: m")
        );
        let degraded = with(json!([
            condition("Ready", "True"),
            condition("Degraded", "True")
        ]));
        assert_eq!(degraded.verdict, Verdict::Warning);
        let fine = with(json!([
            condition("Ready", "True"),
            condition("Degraded", "False")
        ]));
        assert_eq!(fine.verdict, Verdict::Ok);
        assert_eq!(with(json!([])).verdict, Verdict::Problem);
    }
}
