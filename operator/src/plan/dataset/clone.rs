//! Claims of a StorageClass that start as a copy of another claim or of a Dataset.
//!
//! The volume is the record of a copy in progress. It is created once its directory is known to be empty, but too small
//! to be bound, and gets its size when the copy is complete.

use crate::plan::{
    cluster::pod::quantities,
    condition::READY,
    dataset::volume::{self, COPYING},
    name::{Key, cluster_of, root, uid},
};
use forebay_crds::{CacheCluster, Dataset};
use forebay_proto::v1::{VolumeJob, volume_job::Kind};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::ResourceExt as _;
use std::sync::Arc;

/// What a claim is copied from.
pub enum Source {
    Claim(Arc<PersistentVolumeClaim>, Arc<PersistentVolume>),
    Dataset(Arc<Dataset>),
}

/// The claim of the same namespace that a claim names as its source.
pub fn source_claim(claim: &PersistentVolumeClaim) -> Option<Key> {
    let source = claim.spec.as_ref()?.data_source_ref.as_ref()?;
    let is_claim = source.kind == "PersistentVolumeClaim"
        && source.api_group.as_deref().is_none_or(str::is_empty);
    let is_near = source.namespace.is_none() || source.namespace == claim.namespace();
    (is_claim && is_near).then_some(Key::new(claim.namespace()?, &source.name))
}

/// The path to copy for a claim of `namespace`, or why there is none. `sub_path` selects a part of a Dataset.
pub(super) fn source_path(
    source: Option<&Source>,
    sub_path: Option<&str>,
    namespace: &str,
    cluster: &CacheCluster,
) -> Result<String, String> {
    // One message for all causes, so that a tenant cannot find out the names of another's Datasets.
    let missing = || {
        format!(
            "dataSourceRef must name a bound claim of CacheCluster {}, or a ready Dataset of it that allows namespace {namespace} in spec.access.namespaces",
            Key::of(cluster)
        )
    };
    match source.ok_or_else(missing)? {
        Source::Claim(claim, volume) => {
            // Anybody can write the name of a volume into a claim.
            let is_usable = volume::holder_uid(volume) == claim.metadata.uid.as_deref()
                && (volume::is_own(volume) || volume::is_of_user(volume))
                && !volume::is_copying(volume)
                && claim.metadata.deletion_timestamp.is_none()
                && volume::cluster(volume) == cluster.metadata.uid.as_deref();
            volume::path(volume)
                .filter(|_| is_usable)
                .ok_or_else(missing)
        }
        Source::Dataset(dataset) => {
            let key = Key::of(&**dataset);
            if key.namespace != namespace
                && !dataset
                    .spec
                    .access
                    .as_ref()
                    .is_some_and(|access| access.grants(namespace))
            {
                return Err(missing());
            }
            let mut conditions = dataset.status.iter().flat_map(|status| &status.conditions);
            if cluster_of(dataset) != Key::of(cluster)
                || !conditions.any(|c| c.type_ == READY && c.status == "True")
            {
                return Err(missing());
            }
            let names = sub_path
                .unwrap_or_default()
                .split('/')
                .filter(|name| !["", "."].contains(name));
            Ok(names.fold(root(&key), |path, name| format!("{path}/{name}")))
        }
    }
}

/// The next job, and the volume to apply once that is done. Fails if the copy has started with another source.
pub(super) fn next_step(
    mut desired: PersistentVolume,
    (object, source): (Option<&Source>, String),
    started: Option<&PersistentVolume>,
) -> Result<(VolumeJob, PersistentVolume), String> {
    let object = object.map(|object| match object {
        Source::Claim(claim, _) => uid(&**claim),
        Source::Dataset(dataset) => uid(&**dataset),
    });
    let identity = format!("{} {source}", object.unwrap_or_default());
    if let Some(started) = started {
        if started.annotations().get(COPYING) != Some(&identity) {
            return Err(
                "the source was replaced during the copy: create the claim again".to_owned(),
            );
        }
        return Ok((
            VolumeJob {
                source,
                ..volume::job(&desired, Kind::Copy)
            },
            desired,
        ));
    }
    desired
        .annotations_mut()
        .insert(COPYING.to_owned(), identity);
    if let Some(spec) = &mut desired.spec {
        spec.capacity = Some(quantities([("storage", "1")]));
        // Nobody wants half a copy.
        spec.persistent_volume_reclaim_policy = Some(volume::DELETE.to_owned());
    }
    Ok((volume::job(&desired, Kind::RequireEmpty), desired))
}
