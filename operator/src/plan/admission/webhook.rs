//! The webhook that makes pods prefer nodes that cache their data, for API servers without mutating
//! admission policies. It changes pods exactly as the policy of
//! [`locality`](crate::plan::admission::locality) does.

use crate::plan::{
    admission::locality::{
        AFFINITY, ANNOTATION, NAME, NODE_AFFINITY, OFF, PREFERRED, conditions, metadata,
    },
    name::{MANAGED_BY, MANAGER, labels},
};
use k8s_openapi::{
    ByteString,
    api::{
        admissionregistration::v1::{
            MatchCondition, MutatingWebhook, MutatingWebhookConfiguration, RuleWithOperations,
            ServiceReference, WebhookClientConfig,
        },
        core::v1::{self as core, EndpointAddress, EndpointSubset, Endpoints},
        discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice},
    },
    apimachinery::pkg::apis::meta::v1::{
        LabelSelector, LabelSelectorRequirement, ObjectMeta, OwnerReference,
    },
};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

/// Name of its Service, EndpointSlice and Endpoints.
pub const SERVICE: &str = "forebay-webhook";
/// Timeout of a review.
pub const ANSWER: Duration = Duration::from_secs(2);

/// The AdmissionReview that the API server sends.
#[derive(Deserialize)]
pub struct Review {
    pub request: Request,
}

#[derive(Deserialize)]
pub struct Request {
    pub uid: String,
    pub namespace: String,
    pub object: Value,
}

/// The claims that a pod mounts; empty if it gets no preferences.
pub fn claims(pod: &Value) -> BTreeSet<&str> {
    let list = |path| pod.pointer(path).and_then(Value::as_array);
    let opted_out = pod["metadata"]["annotations"][ANNOTATION] == OFF;
    let node = pod["spec"]["nodeName"].as_str();
    let has_node = node.is_some_and(|node| !node.is_empty());
    let mut owners = list("/metadata/ownerReferences").into_iter().flatten();
    if opted_out || has_node || owners.any(|owner| owner["kind"] == "DaemonSet") {
        return BTreeSet::new();
    }
    let volumes = list("/spec/volumes").into_iter().flatten();
    volumes
        .filter_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str())
        .collect()
}

/// The JSON patch that adds preferences to a pod. It keeps the terms that the pod has: parent
/// objects are added only where they are missing.
pub fn patch(pod: &Value, nodes: &[(String, u64)]) -> Vec<Value> {
    if nodes.is_empty() {
        return Vec::new();
    }
    let add = |path: &str, value: Value| json!({"op": "add", "path": path, "value": value});
    let parents = [
        (AFFINITY, json!({})),
        (NODE_AFFINITY, json!({})),
        (PREFERRED, json!([])),
    ];
    let missing = |path: &str| pod.pointer(path).is_none_or(Value::is_null);
    let parents = parents.into_iter().filter(|(path, _)| missing(path));
    let parents = parents.map(|(path, empty)| add(path, empty));
    // One term per node, since a field can be compared with one value only.
    let terms = nodes.iter().map(|(node, weight)| {
        let field = json!({"key": "metadata.name", "operator": "In", "values": [node]});
        let term = json!({"weight": weight, "preference": {"matchFields": [field]}});
        add(&format!("{PREFERRED}/-"), term)
    });
    parents.chain(terms).collect()
}

/// The response, which always allows the pod.
pub fn answer(uid: &str, patch: &[Value]) -> Value {
    let mut response = json!({"uid": uid, "allowed": true});
    if !patch.is_empty() {
        response["patchType"] = json!("JSONPatch");
        response["patch"] = json!(ByteString(json!(patch).to_string().into_bytes()));
    }
    json!({
        "apiVersion": "admission.k8s.io/v1",
        "kind": "AdmissionReview",
        "response": response,
    })
}

/// Host name under which the API server connects.
pub fn server_name(namespace: &str) -> String {
    format!("{SERVICE}.{namespace}.svc")
}

/// Has the API server ask, but only about pods for which there may be an answer. `ca` is in PEM.
pub fn configuration(namespace: &str, ca: &str, driver_uid: &str) -> MutatingWebhookConfiguration {
    let texts = |text: &str| vec![text.to_owned()];
    let mounts_a_claim = "object.spec.?volumes.orValue([])\
        .exists(v, v.?persistentVolumeClaim.hasValue())";
    let match_conditions = std::iter::once(("mounts-a-claim", mounts_a_claim.to_owned()))
        .chain(conditions())
        .map(|(name, expression)| MatchCondition {
            name: name.to_owned(),
            expression,
        });
    // What keeps the Kubernetes cluster running must not wait for us.
    let namespaces = LabelSelectorRequirement {
        key: "kubernetes.io/metadata.name".to_owned(),
        operator: "NotIn".to_owned(),
        values: Some(texts("kube-system")),
    };
    let webhook = MutatingWebhook {
        name: "locality.forebay.io".to_owned(),
        // A failure must not keep pods from being created.
        failure_policy: Some("Ignore".to_owned()),
        timeout_seconds: Some(ANSWER.as_secs() as i32),
        reinvocation_policy: Some("Never".to_owned()),
        side_effects: "None".to_owned(),
        admission_review_versions: texts("v1"),
        client_config: WebhookClientConfig {
            service: Some(ServiceReference {
                namespace: namespace.to_owned(),
                name: SERVICE.to_owned(),
                port: Some(443),
                ..ServiceReference::default()
            }),
            ca_bundle: Some(ByteString(ca.as_bytes().to_vec())),
            ..WebhookClientConfig::default()
        },
        rules: Some(vec![RuleWithOperations {
            api_groups: Some(texts("")),
            api_versions: Some(texts("v1")),
            resources: Some(texts("pods")),
            operations: Some(texts("CREATE")),
            scope: Some("Namespaced".to_owned()),
        }]),
        namespace_selector: Some(LabelSelector {
            match_expressions: Some(vec![namespaces]),
            ..LabelSelector::default()
        }),
        match_conditions: Some(match_conditions.collect()),
        ..MutatingWebhook::default()
    };
    MutatingWebhookConfiguration {
        metadata: metadata(NAME, driver_uid),
        webhooks: Some(vec![webhook]),
    }
}

/// Leads the Service (of that uid) to the operator that is the leader.
pub fn endpoints(
    namespace: &str,
    service: &str,
    service_uid: &str,
    address: SocketAddr,
) -> EndpointSlice {
    let family = if address.is_ipv4() { "IPv4" } else { "IPv6" };
    EndpointSlice {
        metadata: ObjectMeta {
            name: Some(service.to_owned()),
            namespace: Some(namespace.to_owned()),
            labels: Some(labels([
                (MANAGED_BY, MANAGER),
                ("kubernetes.io/service-name", service),
                ("endpointslice.kubernetes.io/managed-by", MANAGER),
            ])),
            owner_references: Some(vec![OwnerReference {
                api_version: "v1".to_owned(),
                kind: "Service".to_owned(),
                name: service.to_owned(),
                uid: service_uid.to_owned(),
                ..OwnerReference::default()
            }]),
            ..ObjectMeta::default()
        },
        address_type: family.to_owned(),
        endpoints: vec![Endpoint {
            addresses: vec![address.ip().to_string()],
            conditions: Some(EndpointConditions {
                ready: Some(true),
                ..EndpointConditions::default()
            }),
            ..Endpoint::default()
        }],
        ports: Some(vec![EndpointPort {
            port: Some(address.port().into()),
            protocol: Some("TCP".to_owned()),
            ..EndpointPort::default()
        }]),
    }
}

/// The endpoints in the older kind. API servers that call pods directly (`--enable-aggregator-routing`) read only this one before
/// Kubernetes 1.34.
pub fn legacy_endpoints(slice: EndpointSlice) -> Endpoints {
    let ips = slice.endpoints.into_iter().flat_map(|it| it.addresses);
    let addresses = ips.map(|ip| EndpointAddress {
        ip,
        ..EndpointAddress::default()
    });
    let ports = slice.ports.into_iter().flatten().filter_map(|it| {
        Some(core::EndpointPort {
            port: it.port?,
            protocol: it.protocol,
            ..core::EndpointPort::default()
        })
    });
    Endpoints {
        metadata: ObjectMeta {
            labels: Some(labels([
                (MANAGED_BY, MANAGER),
                ("endpointslice.kubernetes.io/skip-mirror", "true"),
            ])),
            ..slice.metadata
        },
        subsets: Some(vec![EndpointSubset {
            addresses: Some(addresses.collect()),
            ports: Some(ports.collect()),
            not_ready_addresses: None,
        }]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(metadata: &Value, spec: &Value) -> Value {
        json!({"metadata": metadata, "spec": spec})
    }

    fn claims_of(metadata: &Value, more: &Value) -> Vec<String> {
        let mut spec = json!({"volumes": [
            {"name": "e", "persistentVolumeClaim": {"claimName": "e"}},
            {"name": "tmp", "emptyDir": {}},
            {"name": "d", "persistentVolumeClaim": {"claimName": "d"}},
            {"name": "again", "persistentVolumeClaim": {"claimName": "d"}},
        ]});
        let more = more.as_object().unwrap().clone();
        spec.as_object_mut().unwrap().extend(more);
        let pod = pod(metadata, &spec);
        claims(&pod).into_iter().map(str::to_owned).collect()
    }

    #[test]
    fn pods_with_a_node_or_an_opt_out_get_no_preferences() {
        let none = json!({});
        let owned = |kind: &str| json!({"ownerReferences": [{"kind": kind}]});
        let annotated = |value: &str| json!({"annotations": {"forebay.io/locality": value}});
        assert_eq!(claims_of(&none, &none), ["d", "e"], "each once");
        assert_eq!(claims_of(&owned("ReplicaSet"), &none).len(), 2);
        assert_eq!(claims_of(&annotated("on"), &none).len(), 2);
        assert_eq!(claims_of(&none, &json!({"nodeName": ""})).len(), 2);
        assert!(claims_of(&owned("DaemonSet"), &none).is_empty());
        assert!(claims_of(&annotated("off"), &none).is_empty());
        assert!(claims_of(&none, &json!({"nodeName": "n1"})).is_empty());
        for odd in [json!(null), json!([]), json!({"spec": {"volumes": {}}})] {
            assert!(claims(&odd).is_empty(), "{odd}");
        }
    }

    #[test]
    fn existing_affinity_is_kept() {
        let paths = |affinity: &Value| {
            let pod = pod(&json!({}), &json!({"affinity": affinity}));
            let nodes = [("n1".to_owned(), 100), ("n2".to_owned(), 40)];
            let patch = patch(&pod, &nodes);
            let paths = patch.iter().map(|change| change["path"].as_str().unwrap());
            let last = format!("{PREFERRED}/-");
            let made: Vec<String> = paths
                .filter(|path| *path != last)
                .map(str::to_owned)
                .collect();
            assert_eq!(patch.len(), made.len() + 2);
            assert_eq!(patch.last().unwrap()["value"]["weight"], 40);
            made
        };
        let all = [AFFINITY, NODE_AFFINITY, PREFERRED];
        assert_eq!(paths(&json!(null)), all);
        assert_eq!(paths(&json!({"podAffinity": {}})), all[1..]);
        assert_eq!(paths(&json!({"nodeAffinity": {}})), all[2..]);
        let preferred = json!({"preferredDuringSchedulingIgnoredDuringExecution": []});
        assert!(paths(&json!({"nodeAffinity": preferred})).is_empty());
        assert!(patch(&json!({}), &[]).is_empty(), "nothing to say");
    }

    #[test]
    fn an_answer_without_a_change_has_no_patch() {
        let plain = answer("u", &[]);
        assert_eq!(plain["response"], json!({"uid": "u", "allowed": true}));
        let changed = answer("u", &[json!({})]);
        assert_eq!(changed["response"]["patchType"], "JSONPatch");
        assert_eq!(changed["response"]["patch"], "W3t9XQ==");
    }

    #[test]
    fn pods_are_allowed_if_the_webhook_fails() {
        let configuration = configuration("ns", "PEM", "D");
        let configuration = serde_json::to_value(configuration).unwrap();
        let webhook = &configuration["webhooks"][0];
        assert_eq!(webhook["failurePolicy"], "Ignore");
        assert_eq!(webhook["timeoutSeconds"], 2);
        assert_eq!(webhook["clientConfig"]["caBundle"], "UEVN");
    }

    #[test]
    fn the_service_has_one_endpoint() {
        let slice = |address: &str| {
            serde_json::to_value(endpoints("ns", SERVICE, "S", address.parse().unwrap())).unwrap()
        };
        let v6 = slice("[fd00::7]:7302");
        assert_eq!(slice("10.0.0.7:7302")["addressType"], "IPv4");
        assert_eq!(v6["addressType"], "IPv6");
        assert_eq!(v6["endpoints"][0]["addresses"], json!(["fd00::7"]));
        assert_eq!(v6["ports"][0]["port"], 7302);
    }
}
