//! Who may connect to the masters, workers and gateways of a CacheCluster.

use crate::plan::{
    cluster::{master::MASTER, worker::WORKER},
    gateway::GATEWAY,
    name::{CLUSTER, COMPONENT, GATEWAY_PORTS, MASTER_PORTS, Names, WORKER_PORTS, labels},
};
use k8s_openapi::{
    api::networking::v1::{
        NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort,
        NetworkPolicySpec,
    },
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, LabelSelectorRequirement},
        util::intstr::IntOrString,
    },
};
use std::collections::BTreeSet;

/// Label with the name of a namespace.
const NAMESPACE: &str = "kubernetes.io/metadata.name";
/// Label of the namespaces that may fetch metrics, which name the Datasets of all tenants.
const MONITORING: (&str, &str) = ("forebay.io/metrics", "allowed");

/// The NetworkPolicy of masters and workers. gRPC is allowed from the cluster's own pods, and from
/// the operator and the FUSE hosts in `system`, the operator's namespace; metrics from monitoring.
/// Other policies can only add to this: a connection is allowed if any policy allows it.
pub fn policy(names: &Names, system: &str, has_gateway: bool) -> NetworkPolicy {
    let [master, master_http] = MASTER_PORTS;
    let [worker, worker_http] = WORKER_PORTS;
    let own = |parts: &[&str]| components((CLUSTER, &names.uid), parts);
    let clients: &[&str] = if has_gateway {
        &[MASTER, WORKER, GATEWAY]
    } else {
        &[MASTER, WORKER]
    };
    let own_peer = NetworkPolicyPeer {
        pod_selector: Some(own(clients)),
        ..NetworkPolicyPeer::default()
    };
    let system_peer = NetworkPolicyPeer {
        pod_selector: Some(components(
            ("app.kubernetes.io/name", "forebay"),
            &["operator", "node"],
        )),
        ..pods_of(labelled((NAMESPACE, system)))
    };
    let rules = vec![
        rule(vec![own_peer, system_peer], &[master, worker]),
        rule(
            vec![pods_of(labelled(MONITORING))],
            &[master_http, worker_http],
        ),
    ];
    ingress(names, "network", own(&[MASTER, WORKER]), rules)
}

/// The NetworkPolicy of gateways. S3 is allowed from the namespaces of `tenants`, metrics from monitoring.
pub fn gateway_policy(names: &Names, tenants: &BTreeSet<String>) -> NetworkPolicy {
    let [s3, http] = GATEWAY_PORTS;
    let mut rules = vec![rule(vec![pods_of(labelled(MONITORING))], &[http])];
    // The API server refuses an empty set of values.
    if !tenants.is_empty() {
        let namespaces = LabelSelector {
            match_expressions: Some(vec![one_of(NAMESPACE, tenants.iter().cloned().collect())]),
            ..LabelSelector::default()
        };
        rules.push(rule(vec![pods_of(namespaces)], &[s3]));
    }
    let gateways = components((CLUSTER, &names.uid), &[GATEWAY]);
    ingress(names, "s3", gateways, rules)
}

fn ingress(
    names: &Names,
    suffix: &str,
    pods: LabelSelector,
    rules: Vec<NetworkPolicyIngressRule>,
) -> NetworkPolicy {
    let name = format!("{}-{suffix}", names.key.name);
    NetworkPolicy {
        metadata: names.metadata(&name, &names.labels("network")),
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(pods),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(rules),
            ..NetworkPolicySpec::default()
        }),
    }
}

fn pods_of(namespaces: LabelSelector) -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        namespace_selector: Some(namespaces),
        ..NetworkPolicyPeer::default()
    }
}

fn labelled(label: (&str, &str)) -> LabelSelector {
    LabelSelector {
        match_labels: Some(labels([label])),
        ..LabelSelector::default()
    }
}

/// Selects pods with a label that are one of these components.
fn components(label: (&str, &str), components: &[&str]) -> LabelSelector {
    let components = components.iter().map(|&name| name.to_owned());
    LabelSelector {
        match_expressions: Some(vec![one_of(COMPONENT, components.collect())]),
        ..labelled(label)
    }
}

fn one_of(label: &str, values: Vec<String>) -> LabelSelectorRequirement {
    LabelSelectorRequirement {
        key: label.to_owned(),
        operator: "In".to_owned(),
        values: Some(values),
    }
}

fn rule(from: Vec<NetworkPolicyPeer>, ports: &[u16]) -> NetworkPolicyIngressRule {
    let ports = ports.iter().map(|&port| NetworkPolicyPort {
        port: Some(IntOrString::Int(port.into())),
        protocol: Some("TCP".to_owned()),
        ..NetworkPolicyPort::default()
    });
    NetworkPolicyIngressRule {
        from: Some(from),
        ports: Some(ports.collect()),
    }
}
