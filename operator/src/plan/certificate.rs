//! Who gets which certificate: pods of masters, workers, gateways and FUSE hosts, and nobody else. What the API server says of
//! a pod decides, not what the pod says.

use crate::plan::{
    cluster::worker::WORKER,
    gateway::GATEWAY,
    name::{COMPONENT, Key, Names},
};
use forebay_ca::Holder;
use forebay_types::{Address, Principal};
use k8s_openapi::{
    api::{
        authentication::v1::TokenReviewStatus,
        core::v1::{ConfigMap, Pod},
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};

/// For whom tokens of pods are that ask for a certificate.
pub const AUDIENCE: &str = "forebay";
/// Service of the operator through which certificates are issued.
pub const SERVICE: &str = "forebay-certificates";
/// Its port.
pub const PORT: u16 = 7303;
/// Secret with the authority, and ConfigMap with its certificate.
pub const AUTHORITY: &str = "forebay-authority";
/// ServiceAccount of the FUSE hosts, in the operator's namespace.
const NODE_ACCOUNT: &str = "forebay-node";
/// Where a process reaches itself.
const LOCAL_HOSTS: [&str; 2] = ["localhost", "127.0.0.1"];

/// A certificate is refused. One line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The token proves nothing. That of a pod which is being deleted expires, because the kubelet no longer renews it.
    #[error("the token is refused: {0}")]
    Token(String),
    #[error("{0}")]
    Never(String),
    #[error("{0}")]
    NotYet(String),
}

/// The pod that a token was made for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bearer {
    /// Name of its ServiceAccount.
    pub account: String,
    pub pod: Key,
    pub uid: String,
}

/// Address of the operator for certificates; `system` is its namespace.
pub fn issuer(system: &str) -> Address {
    Address::Tcp(format!("{SERVICE}.{system}.svc:{PORT}"))
}

/// The operator itself.
pub fn operator(system: &str) -> Holder {
    let names = [SERVICE.to_owned(), format!("{SERVICE}.{system}.svc")];
    Holder {
        principal: Principal::Operator,
        hosts: with_local(names),
    }
}

/// The ConfigMap with which FUSE hosts recognize the operator.
pub fn config_map(system: &str, certificate: &str) -> ConfigMap {
    ConfigMap {
        metadata: ObjectMeta {
            name: Some(AUTHORITY.to_owned()),
            namespace: Some(system.to_owned()),
            labels: Some(crate::plan::name::labels([(
                crate::plan::name::MANAGED_BY,
                crate::plan::name::MANAGER,
            )])),
            ..ObjectMeta::default()
        },
        data: Some([("ca.crt".to_owned(), certificate.to_owned())].into()),
        ..ConfigMap::default()
    }
}

/// Whose token it is, by the API server's review.
pub fn bearer(review: Option<&TokenReviewStatus>) -> Result<Bearer, Refusal> {
    let refuse = |why: &str| Refusal::Token(why.to_owned());
    let review = review.ok_or_else(|| refuse("the API server did not review it"))?;
    if review.authenticated != Some(true) {
        return Err(refuse(review.error.as_deref().unwrap_or("it is not valid")));
    }
    let user = review.user.as_ref();
    let account = user
        .and_then(|user| user.username.as_deref())
        .and_then(|name| name.strip_prefix("system:serviceaccount:"))
        .and_then(|name| name.split_once(':'));
    let extra = |key: &str| {
        let key = format!("authentication.kubernetes.io/{key}");
        user.and_then(|user| user.extra.as_ref()?.get(&key)?.first().cloned())
    };
    match (account, extra("pod-name"), extra("pod-uid")) {
        (Some((namespace, account)), Some(pod), Some(uid)) => Ok(Bearer {
            account: account.to_owned(),
            pod: Key::new(namespace, pod),
            uid,
        }),
        _ => Err(refuse("it was not made for a pod")),
    }
}

/// The FUSE host of a node, if the pod is one.
pub fn node(bearer: &Bearer, pod: &Pod, system: &str) -> Option<Result<Holder, Refusal>> {
    let is_node = bearer.pod.namespace == system && bearer.account == NODE_ACCOUNT;
    is_node.then(|| {
        Ok(Holder {
            principal: Principal::Node(node_name(pod)?),
            hosts: Vec::new(),
        })
    })
}

/// The object of a kind that controls another one.
pub fn controller<'a>(meta: &'a ObjectMeta, kinds: &[&str]) -> Result<&'a OwnerReference, Refusal> {
    let mut owners = meta.owner_references.iter().flatten();
    let owner = owners.find(|owner| {
        owner.controller == Some(true) && kinds.iter().any(|kind| owner.kind == *kind)
    });
    owner.ok_or_else(|| Refusal::Never("the pod belongs to no CacheCluster".to_owned()))
}

/// The master, worker or gateway in a pod, which the StatefulSet or DaemonSet `set` of a cluster controls.
pub fn member(pod: &Pod, set: &ObjectMeta, cluster: &Names) -> Result<Holder, Refusal> {
    let foreign = || {
        Refusal::Never(format!(
            "the pod is no part of CacheCluster {}",
            cluster.key
        ))
    };
    if !cluster.owns(set) {
        return Err(foreign());
    }
    let set_name = set.name.as_deref().unwrap_or_default();
    let pod_name = pod.metadata.name.as_deref().unwrap_or_default();
    if set_name == cluster.master() {
        let number = pod_name.rsplit('-').next().and_then(|id| id.parse().ok());
        let id = number.filter(|id| cluster.master_pod(*id) == pod_name);
        let id = id.ok_or_else(foreign)?;
        let address = cluster.address(id).to_string();
        let host = address.rsplit_once(':').map(|(host, _)| host.to_owned());
        return Ok(Holder {
            principal: Principal::Master {
                cluster: cluster.uid.clone(),
                id,
            },
            hosts: with_local(host),
        });
    }
    let component = set.labels.as_ref().and_then(|labels| labels.get(COMPONENT));
    if component.map(String::as_str) == Some(GATEWAY) {
        return Ok(Holder {
            principal: Principal::Gateway {
                cluster: cluster.uid.clone(),
                node: node_name(pod)?,
            },
            // For S3 clients. No part of Forebay connects to this name.
            hosts: vec![cluster.s3_host()],
        });
    }
    if component.map(String::as_str) != Some(WORKER) {
        return Err(foreign());
    }
    let status = pod.status.as_ref();
    let ips = status.and_then(|status| status.pod_ips.clone());
    let ips: Vec<String> = ips.into_iter().flatten().map(|ip| ip.ip).collect();
    if ips.is_empty() {
        let text = "the API server does not know the address of the pod yet";
        return Err(Refusal::NotYet(text.to_owned()));
    }
    Ok(Holder {
        principal: Principal::Worker {
            cluster: cluster.uid.clone(),
            node: node_name(pod)?,
        },
        hosts: with_local(ips),
    })
}

fn node_name(pod: &Pod) -> Result<String, Refusal> {
    let name = pod.spec.as_ref().and_then(|spec| spec.node_name.clone());
    name.ok_or_else(|| Refusal::NotYet("the pod is on no node yet".to_owned()))
}

fn with_local(hosts: impl IntoIterator<Item = String>) -> Vec<String> {
    let local = LOCAL_HOSTS.map(str::to_owned);
    hosts.into_iter().chain(local).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn of<T: serde::de::DeserializeOwned>(value: Value) -> T {
        serde_json::from_value(value).unwrap()
    }

    fn cluster() -> Names {
        Names {
            key: Key::new("ns", "demo"),
            uid: "U".to_owned(),
        }
    }

    fn pod(name: &str, ip: Option<&str>) -> Pod {
        let ips: Vec<Value> = ip.iter().map(|ip| json!({"ip": ip})).collect();
        of(json!({
            "metadata": {"name": name, "namespace": "ns"},
            "spec": {"nodeName": "n1", "containers": []},
            "status": {"podIPs": ips},
        }))
    }

    fn set(name: &str, component: &str, owner: &str) -> ObjectMeta {
        of(json!({
            "name": name, "namespace": "ns", "labels": {"app.kubernetes.io/component": component},
            "ownerReferences": [
                {"apiVersion": "forebay.io/v1alpha1", "kind": "CacheCluster", "name": "demo", "uid": owner},
            ],
        }))
    }

    #[test]
    fn only_tokens_that_were_made_for_pods_count() {
        let review = |username: &str, extra: Value| -> TokenReviewStatus {
            of(json!({"authenticated": true, "user": {"username": username, "extra": extra}}))
        };
        let extra = json!({
            "authentication.kubernetes.io/pod-name": ["p"], "authentication.kubernetes.io/pod-uid": ["P"],
        });
        let account = "system:serviceaccount:ns:default";
        let expected = Bearer {
            account: "default".to_owned(),
            pod: Key::new("ns", "p"),
            uid: "P".to_owned(),
        };
        assert_eq!(bearer(Some(&review(account, extra.clone()))), Ok(expected));
        let mut invalid = review(account, extra.clone());
        invalid.authenticated = Some(false);
        for refused in [
            None,
            Some(&review("alice", extra)),
            Some(&review(account, json!({}))),
            Some(&invalid),
        ] {
            let error = bearer(refused).unwrap_err();
            assert!(error.to_string().contains("refused"), "{error}");
        }
    }

    #[test]
    fn masters_are_named_by_their_number_and_workers_by_their_node() {
        let masters = set("demo-master", "master", "U");
        let master = member(&pod("demo-master-2", None), &masters, &cluster()).unwrap();
        assert_eq!(master.principal.to_string(), "spiffe://forebay/U/master/2");
        assert_eq!(
            master.hosts,
            [
                "demo-master-2.demo-masters.ns.svc",
                "localhost",
                "127.0.0.1"
            ]
        );
        let workers = set("demo-worker-gpu", "worker", "U");
        let worker = member(&pod("x", Some("10.0.0.7")), &workers, &cluster()).unwrap();
        assert_eq!(worker.principal.to_string(), "spiffe://forebay/U/worker/n1");
        assert_eq!(worker.hosts, ["10.0.0.7", "localhost", "127.0.0.1"]);
        let early = member(&pod("x", None), &workers, &cluster());
        assert!(matches!(early, Err(Refusal::NotYet(_))), "{early:?}");
    }

    #[test]
    fn a_gateway_can_serve_only_the_name_of_its_service() {
        let gateways = set("demo-gateway-gpu", "gateway", "U");
        let gateway = member(&pod("x", Some("10.0.0.7")), &gateways, &cluster()).unwrap();
        let principal = gateway.principal.to_string();
        assert_eq!(principal, "spiffe://forebay/U/gateway/n1");
        assert_eq!(gateway.hosts, ["demo-s3.ns.svc"]);
    }

    #[test]
    fn pods_that_only_look_like_ours_get_nothing() {
        let never = |pod: &Pod, set: &ObjectMeta| {
            let refused = member(pod, set, &cluster());
            assert!(matches!(refused, Err(Refusal::Never(_))), "{refused:?}");
        };
        let known = pod("demo-master-2", Some("10.0.0.7"));
        never(&known, &set("demo-master", "master", "another"));
        never(
            &pod("demo-master-x", None),
            &set("demo-master", "master", "U"),
        );
        never(&known, &set("demo-gateway-gpu", "gateway", "another"));
        never(&known, &set("demo-other", "network", "U"));
        controller(&known.metadata, &["StatefulSet"]).unwrap_err();
    }

    #[test]
    fn fuse_hosts_are_known_by_their_account_in_the_own_namespace() {
        let bearer = |namespace: &str, account: &str| Bearer {
            account: account.to_owned(),
            pod: Key::new(namespace, "p"),
            uid: "P".to_owned(),
        };
        let pod = pod("p", None);
        let host = node(&bearer("system", "forebay-node"), &pod, "system");
        let host = host.unwrap().unwrap();
        assert_eq!(host.principal, Principal::Node("n1".to_owned()));
        assert_eq!(node(&bearer("ns", "forebay-node"), &pod, "system"), None);
        assert_eq!(node(&bearer("system", "default"), &pod, "system"), None);
    }
}
