//! What a plan of a CacheCluster is based on.

use crate::plan::{
    admission::host_path::HostPaths,
    cluster::{observed_pod::ObservedPod, task::Tasks, user::User},
    dataset::auth::Sources,
    gateway,
    name::Key,
    reason::Reason,
    unreadable::Unreadable,
    view::View,
};
use forebay_crds::{CacheCluster, ObjectRef};
use k8s_openapi::{
    api::{
        apps::v1::{DaemonSet, StatefulSet},
        core::v1::{ConfigMap, LocalObjectReference, PersistentVolumeClaim},
    },
    jiff::Timestamp,
};
use std::collections::{BTreeMap, BTreeSet};

pub struct Observed<'a> {
    pub cluster: &'a CacheCluster,
    /// Datasets that refer to the cluster and may use it.
    pub users: Vec<ObjectRef>,
    /// Namespaces with a claim of a StorageClass in the cluster.
    pub claimants: BTreeSet<String>,
    /// All existing Datasets.
    pub datasets: &'a BTreeSet<Key>,
    /// Datasets that cannot be read: any of them may use the cluster.
    pub unreadable: Vec<Unreadable>,
    /// Uid of the Secret with the key for credentials, if it exists.
    pub seal: Option<&'a str>,
    pub masters: Option<&'a StatefulSet>,
    /// The user that its namespace admits for masters.
    pub master_user: User,
    /// By the name of the group.
    pub workers: BTreeMap<String, &'a DaemonSet>,
    pub gateway: gateway::Observed<'a>,
    /// Why pods are not created, by the name of their StatefulSet or DaemonSet.
    pub refused: &'a BTreeMap<String, String>,
    /// Whether the cache directories are being erased.
    pub erasing: bool,
    /// The record of the nodes and directories that workers have used.
    pub footprint: Option<&'a ConfigMap>,
    /// Whether it is known that no node has this name.
    pub is_deleted_node: &'a (dyn Fn(&str) -> bool + Sync),
    pub pods: Vec<&'a ObservedPod>,
    /// Claims of the masters.
    pub claims: Vec<&'a PersistentVolumeClaim>,
    /// Why claims could not be expanded.
    pub not_grown: Option<&'a str>,
    /// Reason and message if an object could not be applied.
    pub not_applied: Option<(Reason, String)>,
    /// Whether the namespace is being deleted: nothing can be created in it.
    pub namespace_ends: bool,
    pub view: &'a View,
    pub tasks: Tasks,
    /// For the store of backups.
    pub sources: Sources<'a>,
    pub now: Timestamp,
    /// Certificate of the authority that certifies masters and workers, in PEM.
    pub authority: &'a str,
    /// The operator's own image, the default for masters and workers.
    pub image: &'a str,
    /// The Secrets with which the operator's own image is pulled.
    pub pull_secrets: &'a [LocalObjectReference],
    /// The default for masters, workers and gateways.
    pub priority_class: Option<&'a str>,
    /// The operator's own namespace.
    pub system: &'a str,
    /// The first address of each pod is one of IPv6.
    pub is_ipv6: bool,
    /// Directories of nodes that tiers may use.
    pub host_paths: &'a HostPaths,
}
