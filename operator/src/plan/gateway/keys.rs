//! The keys of namespaces. Their Secrets are the only record of them: a key is valid while a Secret of
//! the cluster has it.
//!
//! Tenants can edit these Secrets. So the id of a key follows from the namespace and the name of its
//! Secret, and nothing that a Secret contains can give it another namespace's buckets.

use crate::plan::{
    dataset::mount::Fault,
    gateway::{Observed, objects::endpoint},
    name::{CLUSTER, COMPONENT, Key, MANAGED_BY, MANAGER, Names},
    reason::Reason,
    secret::{Contents, SecretState},
};
use forebay_crds::CacheCluster;
use forebay_proto::v1::gateway_access;
use k8s_openapi::{
    ByteString, api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Component of the Secrets in labels.
const S3_KEY: &str = "s3-key";
const ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
/// Gateways accept any region. For `us-east-1` and other old ones, boto3 would presign URLs with
/// Signature Version 2, which gateways refuse.
const REGION: &str = "us-east-2";
/// Random bytes of a secret key, which has two hexadecimal digits for each.
const SECRET_BYTES: usize = 20;

/// One of the two keys of a namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    pub secret: Key,
    writable: bool,
}

impl Slot {
    pub fn both(names: &Names, namespace: &str) -> [Slot; 2] {
        [(names.s3(), true), (names.s3_read(), false)].map(|(name, writable)| Slot {
            secret: Key::new(namespace, name),
            writable,
        })
    }

    fn id(&self) -> String {
        let mode = if self.writable { "rw" } else { "ro" };
        format!("forebay-{}-{mode}", self.secret.namespace)
    }

    /// The uid of the CacheCluster for which the operator has written this Secret. A copy from another
    /// namespace has our labels, too, but another id.
    fn owner<'a>(&self, contents: &'a Contents) -> Option<&'a str> {
        let label = |name: &str| contents.labels.get(name).map(String::as_str);
        let is_ours = label(MANAGED_BY) == Some(MANAGER)
            && label(COMPONENT) == Some(S3_KEY)
            && contents.data.get(ID) == Some(&self.id().into_bytes());
        label(CLUSTER).filter(|_| is_ours)
    }

    /// The key in a Secret, if it is a valid one of this cluster.
    pub fn key(&self, names: &Names, contents: &Contents) -> Option<gateway_access::Key> {
        let secret = str::from_utf8(contents.data.get(SECRET)?).ok()?;
        let is_valid = self.owner(contents) == Some(&names.uid)
            && secret.len() == 2 * SECRET_BYTES
            && secret.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_valid.then(|| gateway_access::Key {
            id: self.id(),
            secret: secret.to_owned(),
            writable: self.writable,
        })
    }

    /// A new Secret, whose key is made of `random`.
    pub fn secret(&self, names: &Names, settings: &Settings, random: &[u8; 32]) -> Secret {
        let digits = random[..SECRET_BYTES].iter();
        let digits: Vec<String> = digits.map(|byte| format!("{byte:02x}")).collect();
        let key = [(ID, self.id()), (SECRET, digits.concat())];
        let mut data = settings.clone();
        data.extend(key.map(|(name, value)| (name, ByteString(value.into_bytes()))));
        let data = data.into_iter().map(|(name, it)| (name.to_owned(), it));
        Secret {
            metadata: ObjectMeta {
                name: Some(self.secret.name.clone()),
                namespace: Some(self.secret.namespace.clone()),
                labels: Some(names.labels(S3_KEY)),
                ..ObjectMeta::default()
            },
            data: Some(data.collect()),
            type_: Some("Opaque".to_owned()),
            ..Secret::default()
        }
    }
}

/// The entries besides the key.
pub type Settings = BTreeMap<&'static str, ByteString>;

fn settings(endpoint: &str, authority: &str) -> Settings {
    let is_plain = endpoint.starts_with("http://").to_string();
    [
        ("AWS_ENDPOINT_URL_S3", endpoint),
        ("AWS_REGION", REGION),
        ("AWS_DEFAULT_REGION", REGION),
        // For object_store, and so for Polars and delta-rs.
        ("AWS_ALLOW_HTTP", &is_plain),
        ("ca.crt", authority),
    ]
    .map(|(name, value)| (name, ByteString(value.as_bytes().to_vec())))
    .into()
}

/// A change of a Secret. One that exists is changed only in the version that was seen.
#[derive(Clone, Debug)]
pub enum Action {
    Create(Slot, Settings),
    Update(Key, Arc<Contents>, Settings),
    Delete(Key, Arc<Contents>),
}

#[derive(Debug, Default)]
pub struct Plan {
    pub actions: Vec<Action>,
    pub faults: Vec<Fault>,
    /// Namespaces that have Secrets of the cluster, may have some, or will get them.
    pub namespaces: BTreeSet<String>,
    /// Whether the state of a Secret is not known yet.
    pub is_loading: bool,
}

/// The Secrets to watch. Owner references cannot cross namespaces, so the status records where Secrets
/// remain to be deleted.
pub fn watched(cluster: &CacheCluster, tenants: &BTreeSet<String>) -> Vec<Slot> {
    let names = Names::of(cluster);
    let status = cluster.status.as_ref().and_then(|s| s.gateway.as_ref());
    let recorded = status.into_iter().flat_map(|status| &status.namespaces);
    let namespaces: BTreeSet<&String> = tenants.iter().chain(recorded).collect();
    let slots = namespaces.into_iter();
    slots.flat_map(|it| Slot::both(&names, it)).collect()
}

/// With `is_ending`, all Secrets of the cluster are deleted.
pub fn plan(cluster: &CacheCluster, observed: &Observed<'_>, is_ending: bool) -> Plan {
    let names = Names::of(cluster);
    let gateway = cluster.spec.gateway.as_ref().filter(|_| !is_ending);
    let settings = gateway.map(|gateway| settings(&endpoint(&names, gateway), observed.authority));
    let mut plan = Plan::default();
    for slot in watched(cluster, &observed.tenants) {
        let key = slot.secret.clone();
        let is_tenant = observed.tenants.contains(&key.namespace);
        let wanted = settings.clone().filter(|_| is_tenant);
        let mut is_recorded = wanted.is_some();
        match (observed.secrets.get(&key), wanted) {
            (None | Some(SecretState::Loading), _) => (plan.is_loading, is_recorded) = (true, true),
            (Some(SecretState::Absent), Some(settings)) => {
                plan.actions.push(Action::Create(slot, settings));
            }
            (Some(SecretState::Unreadable(why)), Some(_)) => plan.faults.push(Fault {
                reason: Reason::SecretUnreadable,
                message: format!("Secret {key}: {why}"),
            }),
            (Some(SecretState::Present(contents)), Some(settings)) => {
                match keep(&slot, &names, contents, settings, observed) {
                    Ok(action) => plan.actions.extend(action),
                    Err(fault) => plan.faults.push(fault),
                }
            }
            (Some(SecretState::Present(contents)), None) => {
                is_recorded = slot.owner(contents) == Some(&names.uid);
                let delete = Action::Delete(key.clone(), Arc::clone(contents));
                plan.actions.extend(is_recorded.then_some(delete));
            }
            (Some(SecretState::Absent | SecretState::Unreadable(_)), None) => {}
        }
        plan.namespaces.extend(is_recorded.then_some(key.namespace));
    }
    plan
}

/// What makes an existing Secret the wanted one. After a deletion, the next plan creates it.
fn keep(
    slot: &Slot,
    names: &Names,
    contents: &Arc<Contents>,
    settings: Settings,
    observed: &Observed<'_>,
) -> Result<Option<Action>, Fault> {
    let key = slot.secret.clone();
    if slot.key(names, contents).is_some() {
        let mut wanted = settings.iter();
        let is_current = wanted.all(|(name, value)| contents.data.get(*name) == Some(&value.0));
        return Ok((!is_current).then(|| Action::Update(key, Arc::clone(contents), settings)));
    }
    let exists = |uid: &str| (observed.clusters.as_ref()).is_none_or(|all| all.contains(uid));
    let message = match slot.owner(contents) {
        Some(uid) if uid == names.uid || !exists(uid) => {
            return Ok(Some(Action::Delete(key, Arc::clone(contents))));
        }
        Some(_) => format!(
            "Secret {key} has the key of a CacheCluster {} of another namespace: give one of the two clusters another name",
            names.key.name
        ),
        None => {
            format!(
                "Secret {key} already exists and does not belong to Forebay: rename or delete it"
            )
        }
    };
    Err(Fault {
        reason: Reason::NameInUse,
        message,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    const HTTP: &str = "http://demo-s3.ns.svc";

    fn names(uid: &str) -> Names {
        Names {
            key: Key::new("ns", "demo"),
            uid: uid.to_owned(),
        }
    }

    /// The Secret `demo-s3` as the cluster with that uid writes it.
    fn written(uid: &str, namespace: &str, endpoint: &str) -> Contents {
        let [slot, _] = Slot::both(&names(uid), namespace);
        let secret = slot.secret(&names(uid), &settings(endpoint, "CA"), &[0xab; 32]);
        let data = secret.data.unwrap().into_iter();
        Contents {
            uid: "S".to_owned(),
            version: None,
            labels: secret.metadata.labels.unwrap(),
            annotations: BTreeMap::new(),
            data: data.map(|(name, value)| (name, value.0)).collect(),
        }
    }

    fn present(contents: Contents) -> SecretState {
        SecretState::Present(Arc::new(contents))
    }

    /// What happens to `team/demo-s3`, and whether the status names the namespace.
    fn said(secret: &SecretState, has_gateway: bool, has_claim: bool, is_ending: bool) -> String {
        let cluster = json!({
            "metadata": {"name": "demo", "namespace": "ns", "uid": "U"},
            "spec": {"workers": [], "gateway": has_gateway.then(|| json!({}))},
            "status": {"gateway": {"endpoint": "", "replicas": 0, "ready": 0, "namespaces": ["team"]}},
        });
        let [write, read] = Slot::both(&names("U"), "team");
        let observed = Observed {
            tenants: has_claim.then(|| "team".to_owned()).into_iter().collect(),
            secrets: [
                (write.secret, secret.clone()),
                (read.secret, SecretState::Absent),
            ]
            .into(),
            clusters: Some(["U".to_owned(), "twin".to_owned()].into()),
            authority: "CA",
            ..Observed::default()
        };
        let cluster = serde_json::from_value(cluster).unwrap();
        let plan = plan(&cluster, &observed, is_ending);
        let actions = plan.actions.iter().filter_map(|action| match action {
            Action::Create(slot, _) => slot.writable.then_some("create"),
            Action::Update(..) => Some("update"),
            Action::Delete(..) => Some("delete"),
        });
        let faults = plan.faults.iter().map(|fault| fault.reason.as_str());
        let waits = plan.is_loading.then_some("wait");
        let recorded = plan.namespaces.contains("team").then_some("+");
        let words: Vec<&str> = actions.chain(faults).chain(waits).chain(recorded).collect();
        words.join(" ")
    }

    #[test]
    fn only_secrets_of_the_cluster_are_changed() {
        let ours = || written("U", "team", HTTP);
        let mut weakened = ours();
        weakened.data.insert(SECRET.to_owned(), b"1234".to_vec());
        let mut foreign = ours();
        foreign.labels.clear();
        let mut older = ours();
        older.data.remove("ca.crt");
        let cases = [
            (SecretState::Loading, "wait +", "wait +"),
            (SecretState::Absent, "create +", ""),
            (
                SecretState::Unreadable(String::new()),
                "SecretUnreadable +",
                "",
            ),
            (present(ours()), "+", "delete +"),
            (
                present(written("U", "team", "https://x")),
                "update +",
                "delete +",
            ),
            (present(older), "update +", "delete +"),
            (present(weakened), "delete +", "delete +"),
            (present(foreign), "NameInUse +", ""),
            (present(written("U", "copied", HTTP)), "NameInUse +", ""),
            (present(written("twin", "team", HTTP)), "NameInUse +", ""),
            (present(written("deleted", "team", HTTP)), "delete +", ""),
        ];
        for (n, (secret, wanted, unwanted)) in cases.iter().enumerate() {
            assert_eq!(said(secret, true, true, false), *wanted, "{n}");
            assert_eq!(said(secret, true, false, false), *unwanted, "{n}: no claim");
            assert_eq!(said(secret, false, false, false), *unwanted, "{n}: off");
            assert_eq!(said(secret, true, true, true), *unwanted, "{n}: deleted");
        }
    }

    #[test]
    fn a_key_counts_only_in_the_secret_that_it_was_written_for() {
        let contents = written("U", "team", HTTP);
        let [write, read] = Slot::both(&names("U"), "team");
        let key = write.key(&names("U"), &contents).unwrap();
        assert_eq!((key.id.as_str(), key.writable), ("forebay-team-rw", true));
        assert_eq!(key.secret, "ab".repeat(20));
        assert!(!format!("{contents:?} {key:?}").contains("abab"));
        let [elsewhere, _] = Slot::both(&names("U"), "other");
        assert_eq!(elsewhere.key(&names("U"), &contents), None);
        assert_eq!(read.key(&names("U"), &contents), None);
        assert_eq!(write.key(&names("twin"), &contents), None);
    }
}
