//! Brings an existing volume up to date: after a restore, for another CacheCluster, or when the workers have moved
//! (decision 85). It keeps its name, its handle and its claim, so no pod has to end.

use super::volume::{self, ADOPTED_BY};
use crate::plan::{
    cluster::scheduling::Nodes,
    name::{COMPONENT, DATASET, Key, MANAGED_BY, MANAGER, Names, label, labels, uid},
};
use forebay_crds::{CacheCluster, Dataset};
use k8s_openapi::{
    api::core::v1::{ConfigMap, PersistentVolume, PersistentVolumeClaim, TopologySelectorTerm},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::ResourceExt as _;

/// Component in the labels of the ConfigMaps that record rewrites.
pub const REWRITE: &str = "rewrite";

/// A volume, and what it becomes.
#[derive(Clone, Debug, PartialEq)]
pub struct Rewrite {
    pub former: PersistentVolume,
    pub next: PersistentVolume,
}

/// Whether a volume and a claim name each other. Anybody can write the name of a volume into a claim, but only
/// administrators and Kubernetes write volumes.
pub fn name_each_other(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    volume::has_our_name(volume)
        && claim
            .spec
            .as_ref()
            .and_then(|spec| spec.volume_name.as_ref())
            == volume.metadata.name.as_ref()
        && volume::holder(volume) == Some(Key::of(claim))
        && volume::holder_uid(volume).is_none_or(|holder| holder == uid(claim))
}

/// What a volume must serve.
pub(super) struct Target<'a> {
    pub(super) dataset: &'a Dataset,
    pub(super) cluster: &'a CacheCluster,
    /// See [`volume::owner`].
    pub(super) owner: &'a str,
    /// The uid of its claim, if that names it.
    pub(super) claim: Option<String>,
    /// Those of its StorageClass. `None`: that is gone, so the volume keeps its nodes.
    pub(super) topologies: Option<&'a [TopologySelectorTerm]>,
}

/// `None`: the volume is up to date.
pub(super) fn plan(former: &PersistentVolume, target: &Target<'_>) -> Option<Rewrite> {
    let key = Key::of(target.dataset);
    let dataset = uid(target.dataset);
    let mut spec = former.spec.clone()?;
    let needs_worker = volume::is_writable(former) || target.dataset.spec.isolated;
    let nodes = if needs_worker {
        volume::writers(target.cluster)
    } else {
        Nodes::all()
    };
    // Versions before 0.4 ignored topologies.
    let moved = target.topologies.map(|it| volume::affinity(&nodes, it));
    let moved =
        moved.filter(|now| ![now, &volume::affinity(&nodes, &[])].contains(&&spec.node_affinity));
    let location = volume::location(&key, &Names::of(target.cluster));
    let is_kept =
        |name: &&str| volume::attribute(former, name) == location.get(*name).map(String::as_str);
    let is_elsewhere = !["cluster", "path"].iter().all(is_kept);
    let is_adopted = volume::owner(former) != Some(target.owner)
        || label(&former.metadata, DATASET) != Some(&dataset);
    if moved.is_none() && !is_elsewhere && !is_adopted
        || former.metadata.deletion_timestamp.is_some()
    {
        return None;
    }
    if let Some(affinity) = moved {
        spec.node_affinity = affinity;
    }
    if is_elsewhere {
        spec.csi
            .as_mut()?
            .volume_attributes
            .get_or_insert_default()
            .extend(location);
    }
    let claim = spec.claim_ref.as_mut()?;
    claim.uid = target.claim.clone().or(claim.uid.take());
    let mut next = PersistentVolume {
        metadata: ObjectMeta {
            name: former.metadata.name.clone(),
            labels: former.metadata.labels.clone(),
            annotations: former.metadata.annotations.clone(),
            ..ObjectMeta::default()
        },
        spec: Some(spec),
        status: None,
    };
    next.labels_mut().extend(volume::labels_of(&key, &dataset));
    if volume::owner(former) != Some(target.owner) {
        next.annotations_mut()
            .insert(ADOPTED_BY.to_owned(), target.owner.to_owned());
    }
    Some(Rewrite {
        former: former.clone(),
        next,
    })
}

impl Rewrite {
    /// Whether it changes a field that is immutable, so that the object must be deleted and created again.
    pub fn replaces(&self) -> bool {
        let fixed = |volume: &PersistentVolume| {
            volume
                .spec
                .clone()
                .map(|spec| (spec.csi, spec.node_affinity))
        };
        fixed(&self.former) != fixed(&self.next)
    }

    /// The record that lets any operator finish the replacement. `system` is the operator's namespace.
    pub fn record(&self, system: &str) -> ConfigMap {
        let text = |volume| serde_json::to_string(volume).expect("objects of the API are JSON");
        ConfigMap {
            metadata: ObjectMeta {
                name: self.former.metadata.name.clone(),
                namespace: Some(system.to_owned()),
                labels: Some(labels([(MANAGED_BY, MANAGER), (COMPONENT, REWRITE)])),
                ..ObjectMeta::default()
            },
            data: Some(labels([
                ("former", &text(&self.former)),
                ("next", &text(&self.next)),
            ])),
            ..ConfigMap::default()
        }
    }

    /// Reads a record. One in another namespace may be anybody's.
    pub fn recorded(record: &ConfigMap, system: &str) -> Option<Rewrite> {
        let data = record
            .data
            .as_ref()
            .filter(|_| record.metadata.namespace.as_deref() == Some(system))?;
        let read = |name: &str| serde_json::from_str(data.get(name)?).ok();
        Some(Rewrite {
            former: read("former")?,
            next: read("next")?,
        })
    }
}
