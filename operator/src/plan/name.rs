//! Names, labels and addresses of the objects of a CacheCluster: `docs/internals/architecture.md` has the
//! table.

use forebay_crds::{CacheCluster, Dataset};
use forebay_types::{Address, Addresses};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference};
use kube::{Resource, ResourceExt};
use std::{collections::BTreeMap, fmt};
use xxhash_rust::xxh3::xxh3_64;

/// Field manager of the operator.
pub const MANAGER: &str = "forebay-operator";
/// Finalizer of objects whose deletion needs cleanup by the operator.
pub const FINALIZER: &str = "forebay.io/operator";
/// Label of all objects that the operator creates; its watches select by it.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Label with the uid of a CacheCluster.
pub const CLUSTER: &str = "forebay.io/cluster";
/// Label with the name of a group of workers.
pub const GROUP: &str = "forebay.io/group";
/// Label with the uid of a Dataset.
pub const DATASET: &str = "forebay.io/dataset";
/// Label with the namespace of a Dataset, on objects that have none.
pub const DATASET_NAMESPACE: &str = "forebay.io/dataset-namespace";
/// Label with the name of a Dataset.
pub const DATASET_NAME: &str = "forebay.io/dataset-name";
/// Label with `master`, `worker` and so on.
pub const COMPONENT: &str = "app.kubernetes.io/component";
/// The CSI driver.
pub const DRIVER: &str = "csi.forebay.io";
/// Maximum number of masters. Clients get the addresses of all of them, whether they exist or not.
pub const MASTERS_MOST: u32 = 5;
/// Ports of a master for gRPC, and for `/metrics`, `/healthz` and `/readyz`.
pub const MASTER_PORTS: [u16; 2] = [7000, 7001];
/// Ports of a worker for gRPC, and for `/metrics`, `/healthz` and `/readyz`.
pub const WORKER_PORTS: [u16; 2] = [7100, 7101];
/// Ports of a gateway for S3, and for `/metrics`, `/healthz` and `/readyz`.
pub const GATEWAY_PORTS: [u16; 2] = [7400, 7401];

/// Labels or annotations of an object.
pub type Labels = BTreeMap<String, String>;

/// Namespace and name of an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key {
    /// Empty if the kind is cluster-scoped.
    pub namespace: String,
    pub name: String,
}

impl Key {
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> Key {
        Key {
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    pub fn of<K: Resource>(object: &K) -> Key {
        Key::new(object.namespace().unwrap_or_default(), object.name_any())
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.namespace.is_empty() {
            f.write_str(&self.name)
        } else {
            write!(f, "{}/{}", self.namespace, self.name)
        }
    }
}

/// The uid of an object; empty before it is created.
pub fn uid<K: Resource>(object: &K) -> String {
    object.meta().uid.clone().unwrap_or_default()
}

/// The value of a label.
pub fn label<'a>(meta: &'a ObjectMeta, name: &str) -> Option<&'a str> {
    meta.labels.as_ref()?.get(name).map(String::as_str)
}

/// The CacheCluster that the labels of one of its parts name.
pub fn instance_of(meta: &ObjectMeta) -> Option<Key> {
    label(meta, COMPONENT)?;
    let name = label(meta, "app.kubernetes.io/instance")?;
    Some(Key::new(meta.namespace.clone()?, name))
}

/// The Dataset that the labels of a volume, a claim or a ConfigMap name.
pub fn labelled_dataset(meta: &ObjectMeta) -> Option<Key> {
    label(meta, DATASET)?;
    let namespace = label(meta, DATASET_NAMESPACE).or(meta.namespace.as_deref())?;
    Some(Key::new(namespace, label(meta, DATASET_NAME)?))
}

/// The CacheCluster that a Dataset refers to, or the default one that it has got.
pub fn cluster_of(dataset: &Dataset) -> Key {
    if let Some(cluster) = dataset
        .status
        .as_ref()
        .and_then(|it| it.default_cluster.as_ref())
    {
        return Key::new(&cluster.namespace, &cluster.name);
    }
    let cluster = &dataset.spec.cluster_ref;
    let own = || dataset.namespace().unwrap_or_default();
    Key::new(cluster.namespace.clone().unwrap_or_else(own), &cluster.name)
}

/// The directory of a Dataset in its cluster's tree.
pub fn root(dataset: &Key) -> String {
    format!("/{}/{}", dataset.namespace, dataset.name)
}

/// The Dataset whose directory contains a path of the tree.
pub fn dataset_of(path: &str) -> Option<Key> {
    let mut names = path.strip_prefix('/')?.splitn(3, '/');
    let namespace = names.next()?;
    let name = names.next()?;
    (!namespace.is_empty() && !name.is_empty()).then(|| Key::new(namespace, name))
}

/// The names of the objects of a CacheCluster.
#[derive(Clone, Debug)]
pub struct Names {
    pub key: Key,
    /// Uid of the CacheCluster.
    pub uid: String,
}

impl Names {
    pub fn of(cluster: &CacheCluster) -> Names {
        Names {
            key: Key::of(cluster),
            uid: uid(cluster),
        }
    }

    /// StatefulSet, ConfigMap and PodDisruptionBudget of the masters.
    pub fn master(&self) -> String {
        format!("{}-master", self.key.name)
    }

    /// The pod of a master.
    pub fn master_pod(&self, id: u64) -> String {
        format!("{}-{id}", self.master())
    }

    /// The headless Service of the masters.
    pub fn masters(&self) -> String {
        format!("{}-masters", self.key.name)
    }

    /// DaemonSet and ConfigMap of a group of workers.
    pub fn worker(&self, group: &str) -> String {
        format!("{}-worker-{group}", self.key.name)
    }

    /// DaemonSet and ConfigMap of the gateways beside a group of workers.
    pub fn gateway(&self, group: &str) -> String {
        format!("{}-gateway-{group}", self.key.name)
    }

    /// The Service of the gateways, and the Secret with a namespace's key.
    pub fn s3(&self) -> String {
        format!("{}-s3", self.key.name)
    }

    /// The host name of that Service.
    pub fn s3_host(&self) -> String {
        format!("{}.{}.svc", self.s3(), self.key.namespace)
    }

    /// The Secret with a namespace's key for reading.
    pub fn s3_read(&self) -> String {
        format!("{}-s3-read", self.key.name)
    }

    /// The Secret with the key for credentials.
    pub fn seal(&self) -> String {
        format!("{}-seal", self.key.name)
    }

    /// Address on which a master serves gRPC.
    pub fn address(&self, id: u64) -> Address {
        let [port, _] = MASTER_PORTS;
        Address::Tcp(format!(
            "{}.{}.{}.svc:{port}",
            self.master_pod(id),
            self.masters(),
            self.key.namespace
        ))
    }

    /// Addresses of all masters that the cluster can have.
    pub fn addresses(&self) -> Addresses {
        let all = (1..=u64::from(MASTERS_MOST)).map(|id| self.address(id));
        Addresses::new(all.collect()).expect("they differ by id")
    }

    /// Labels that select the pods of a component.
    pub fn selector(&self, component: &str) -> Labels {
        labels([(CLUSTER, self.uid.as_str()), (COMPONENT, component)])
    }

    /// Labels of an object of a component.
    pub fn labels(&self, component: &str) -> Labels {
        let mut all = self.selector(component);
        all.extend(labels([
            ("app.kubernetes.io/name", "forebay"),
            ("app.kubernetes.io/instance", &self.key.name),
            (MANAGED_BY, MANAGER),
        ]));
        all
    }

    /// Whether the cluster owns an object.
    pub fn owns(&self, meta: &ObjectMeta) -> bool {
        let mut owners = meta.owner_references.iter().flatten();
        meta.namespace.as_ref() == Some(&self.key.namespace)
            && owners.any(|owner| owner.uid == self.uid)
    }

    /// Metadata of an object that is deleted with the cluster.
    pub fn metadata(&self, name: &str, labels: &Labels) -> ObjectMeta {
        ObjectMeta {
            name: Some(name.to_owned()),
            namespace: Some(self.key.namespace.clone()),
            labels: Some(labels.clone()),
            owner_references: Some(vec![owner("CacheCluster", &self.key.name, &self.uid)]),
            ..ObjectMeta::default()
        }
    }
}

/// A hash for names and for detecting changes.
pub fn hash(text: &str) -> String {
    format!("{:016x}", xxh3_64(text.as_bytes()))
}

/// Labels with these names and values.
pub fn labels<const N: usize>(labels: [(&str, &str); N]) -> Labels {
    labels
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into()
}

/// The owner reference to one of our objects, which must be in the same namespace.
pub fn owner(kind: &str, name: &str, uid: &str) -> OwnerReference {
    OwnerReference {
        api_version: "forebay.io/v1alpha1".to_owned(),
        kind: kind.to_owned(),
        name: name.to_owned(),
        uid: uid.to_owned(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_of_the_table() {
        let names = Names {
            key: Key::new("ns", "demo"),
            uid: "U".to_owned(),
        };
        assert_eq!(
            names.addresses().as_slice()[2].to_string(),
            "demo-master-3.demo-masters.ns.svc:7000"
        );
        assert_eq!(names.addresses().as_slice().len(), 5);
        assert_eq!(names.worker("gpu"), "demo-worker-gpu");
        assert_eq!(names.seal(), "demo-seal");
    }

    #[test]
    fn ownership_is_decided_by_owner_references() {
        let names = Names {
            key: Key::new("ns", "demo"),
            uid: "U".to_owned(),
        };
        let ours = names.metadata("x", &names.labels("worker"));
        let owned_by = |owners: Vec<OwnerReference>| ObjectMeta {
            owner_references: Some(owners),
            ..ours.clone()
        };
        let elsewhere = ObjectMeta {
            namespace: Some("elsewhere".to_owned()),
            ..ours.clone()
        };
        assert!(names.owns(&ours));
        assert!(!names.owns(&elsewhere));
        assert!(!names.owns(&owned_by(Vec::new())));
        assert!(!names.owns(&owned_by(vec![owner("CacheCluster", "demo", "V")])));
    }

    #[test]
    fn a_path_of_the_tree_belongs_to_one_dataset() {
        let key = Key::new("ns", "imagenet");
        assert_eq!(root(&key), "/ns/imagenet");
        for (path, expected) in [
            ("/ns/imagenet", Some(&key)),
            ("/ns/imagenet/models/x", Some(&key)),
            ("/ns", None),
            ("/", None),
        ] {
            assert_eq!(dataset_of(path).as_ref(), expected, "{path}");
        }
    }
}
