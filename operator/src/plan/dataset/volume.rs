//! PersistentVolumes of a Dataset, and the claim with its name.

use crate::plan::{
    cluster::{
        pod::quantities,
        scheduling::{Nodes, with_labels},
    },
    name::{
        DATASET, DATASET_NAME, DATASET_NAMESPACE, DRIVER, Key, Labels, MANAGED_BY, MANAGER, Names,
        label, labelled_dataset, labels, root,
    },
};
use forebay_crds::CacheCluster;
use forebay_proto::v1::{VolumeJob, volume_job::Kind};
use forebay_types::{Ticket, policy::ACCESS_ENDED};
use k8s_openapi::{
    api::core::v1::{
        CSIPersistentVolumeSource, NodeSelector, ObjectReference, PersistentVolume,
        PersistentVolumeClaim, PersistentVolumeClaimSpec, PersistentVolumeSpec,
        TopologySelectorTerm, VolumeNodeAffinity, VolumeResourceRequirements,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};

/// Volumes must have a size, which means nothing here. It is small because it counts towards
/// quotas.
pub const SIZE: &str = "1Mi";

/// Annotation of volumes that were created for a StorageClass.
const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";

/// Annotation of a volume whose directory is being filled. It identifies the source.
pub(super) const COPYING: &str = "forebay.io/copying";

/// Annotation of a restored volume, with the uid that takes the place of its handle: see [`owner`].
pub(super) const ADOPTED_BY: &str = "forebay.io/adopted-by";

/// The start of the names of our volumes.
pub const PREFIX: &str = "forebay-";

/// The reclaim policy that keeps files.
pub const RETAIN: &str = "Retain";
/// The reclaim policy that deletes files.
pub const DELETE: &str = "Delete";

/// A claim of a Dataset, or of a part of it.
#[derive(Clone, Debug, PartialEq)]
pub struct Claimant {
    pub claim: Key,
    /// Uid of the claim, if no other claim of the same name may use the volume.
    pub uid: Option<String>,
    /// Unique handle of the volume.
    pub handle: String,
    /// The directory of the Dataset that the volume contains. `None`: all of it.
    pub sub_path: Option<String>,
    /// Whether a StorageClass gave it this directory, so that its size is a quota.
    pub is_provisioned: bool,
    /// Whether that directory is deleted with the claim.
    pub is_deleted: bool,
    /// StorageClass, size and access modes, as the claim requires them.
    pub class: String,
    pub size: String,
    pub modes: Vec<String>,
    /// The nodes from which files can be changed.
    pub writers: Nodes,
    /// Whether readers need one of these nodes, too.
    pub is_isolated: bool,
    /// What its StorageClass says: flags of the mount, and the nodes that may use it.
    pub mount_options: Option<Vec<String>>,
    pub topologies: Vec<TopologySelectorTerm>,
}

impl Claimant {
    /// The claim with the Dataset's name.
    pub fn own(dataset: &Key, uid: &str, mode: &str, cluster: &CacheCluster) -> Claimant {
        Claimant {
            claim: dataset.clone(),
            uid: None,
            handle: uid.to_owned(),
            sub_path: None,
            is_provisioned: false,
            is_deleted: false,
            class: String::new(),
            size: SIZE.to_owned(),
            modes: vec![mode.to_owned()],
            writers: writers(cluster),
            is_isolated: false,
            mount_options: None,
            topologies: Vec::new(),
        }
    }
}

/// The nodes with workers, through which files are written.
pub(super) fn writers(cluster: &CacheCluster) -> Nodes {
    Nodes::union(
        cluster
            .spec
            .workers
            .iter()
            .map(|group| Nodes::of(&group.pods)),
    )
}

/// Pods need one of these nodes, in one of these topologies if there are any.
pub(super) fn affinity(
    nodes: &Nodes,
    topologies: &[TopologySelectorTerm],
) -> Option<VolumeNodeAffinity> {
    let places = topologies.iter().map(|term| {
        let labels = term.match_label_expressions.iter().flatten();
        with_labels(labels.map(|it| (it.key.clone(), it.values.clone())))
    });
    let node_selector_terms = nodes.and(&Nodes::matching(places.collect())).terms()?;
    Some(VolumeNodeAffinity {
        required: Some(NodeSelector {
            node_selector_terms,
        }),
    })
}

/// Access mode of volumes whose files cannot be changed.
pub const READ_ONLY: &str = "ReadOnlyMany";

/// Access mode of the claim with the Dataset's name.
pub fn own_mode(is_writable: bool) -> &'static str {
    if is_writable {
        "ReadWriteMany"
    } else {
        READ_ONLY
    }
}

/// Name of the PersistentVolume with a handle.
pub fn name(handle: &str) -> String {
    format!("{PREFIX}{handle}")
}

/// The handle of a PersistentVolume.
pub fn handle(volume: &PersistentVolume) -> Option<&str> {
    let csi = volume.spec.as_ref()?.csi.as_ref()?;
    Some(&csi.volume_handle)
}

/// The uid of the user's claim, or of the Dataset, for which a volume was created or adopted.
pub fn owner(volume: &PersistentVolume) -> Option<&str> {
    let adopter = volume
        .metadata
        .annotations
        .as_ref()
        .and_then(|all| all.get(ADOPTED_BY));
    adopter.map(String::as_str).or_else(|| handle(volume))
}

/// Whether a volume has the name that we give it. A copy has another name, and the handle of its original.
pub fn has_our_name(volume: &PersistentVolume) -> bool {
    volume.metadata.name == handle(volume).map(name)
}

/// Whether it is the volume of the claim with the name of its Dataset.
pub fn is_own(volume: &PersistentVolume) -> bool {
    has_our_name(volume)
        && owner(volume) == label(&volume.metadata, DATASET)
        && holder(volume) == labelled_dataset(&volume.metadata)
}

/// Whether it is the volume of a user's claim, and was not restored since. A restored one names another claim, or none.
pub fn is_of_user(volume: &PersistentVolume) -> bool {
    has_our_name(volume) && holder_uid(volume) == owner(volume)
}

/// The uid of the claim to which a volume is or was bound.
pub fn holder_uid(volume: &PersistentVolume) -> Option<&str> {
    volume.spec.as_ref()?.claim_ref.as_ref()?.uid.as_deref()
}

/// Whether pods can change its files.
pub fn is_writable(volume: &PersistentVolume) -> bool {
    attribute(volume, "writable") == Some("true")
}

/// The uid of the CacheCluster that serves a PersistentVolume.
pub fn cluster(volume: &PersistentVolume) -> Option<&str> {
    attribute(volume, "cluster")
}

/// Whether it is an incomplete clone, which no pod may use even if a claim is bound to it.
pub(super) fn is_copying(volume: &PersistentVolume) -> bool {
    volume
        .metadata
        .annotations
        .as_ref()
        .is_some_and(|all| all.contains_key(COPYING))
}

/// Why no new pod may use a volume.
pub fn access_ended(volume: &PersistentVolume) -> Option<&str> {
    Some(volume.metadata.annotations.as_ref()?.get(ACCESS_ENDED)?)
}

/// The claim of a volume, and the ticket for the nodes that use it. `None` once the claim was deleted,
/// because another claim may have its name.
pub fn ticket(volume: &PersistentVolume) -> Option<(Key, Ticket)> {
    let phase = volume.status.as_ref().and_then(|s| s.phase.as_deref());
    if matches!(phase, Some("Released" | "Failed")) || is_copying(volume) {
        return None;
    }
    let ticket = Ticket {
        volume: handle(volume)?.to_owned(),
        path: path(volume)?,
        writable: is_writable(volume),
    };
    Some((holder(volume)?, ticket))
}

/// The directory that a volume shows, in the cluster's tree.
pub fn path(volume: &PersistentVolume) -> Option<String> {
    let mut path = attribute(volume, "path")?.to_owned();
    let below = attribute(volume, "subPath").unwrap_or_default().split('/');
    path.extend(
        below
            .filter(|name| !name.is_empty())
            .flat_map(|name| ["/", name]),
    );
    Some(path)
}

/// A job of the masters on the directory of a volume.
pub fn job(volume: &PersistentVolume, kind: Kind) -> VolumeJob {
    VolumeJob {
        kind: kind.into(),
        volume: handle(volume).unwrap_or_default().to_owned(),
        path: path(volume).unwrap_or_default(),
        source: String::new(),
    }
}

/// The claim that a volume is for.
pub fn holder(volume: &PersistentVolume) -> Option<Key> {
    let claim = volume.spec.as_ref()?.claim_ref.as_ref()?;
    Some(Key::new(claim.namespace.clone()?, claim.name.clone()?))
}

/// The directory of a volume that was created for a StorageClass.
pub fn provisioned_directory(volume: &PersistentVolume) -> Option<&str> {
    volume.metadata.annotations.as_ref()?.get(PROVISIONED_BY)?;
    attribute(volume, "subPath")
}

/// Whether a PersistentVolume shows the same part of its Dataset as another would, writable or not.
pub fn is_same(volume: &PersistentVolume, desired: &PersistentVolume) -> bool {
    let same = |name: &&str| attribute(volume, name) == attribute(desired, name);
    ["subPath", "writable"].iter().all(same)
}

/// The desired volume, with the immutable fields of the one that exists. Another version of the operator may have written
/// them differently.
pub fn settled(
    mut desired: PersistentVolume,
    there: Option<&PersistentVolume>,
) -> PersistentVolume {
    let is_copy = there.is_some_and(is_copying);
    let there = there.and_then(|volume| volume.spec.as_ref());
    if let (Some(there), Some(spec)) = (there, &mut desired.spec) {
        if !is_copy {
            // It depends on what the directory had when the volume was made.
            spec.persistent_volume_reclaim_policy
                .clone_from(&there.persistent_volume_reclaim_policy);
        }
        spec.csi.clone_from(&there.csi);
        spec.node_affinity.clone_from(&there.node_affinity);
        // Earlier versions ignored the options of the StorageClass, which may not work.
        spec.mount_options.clone_from(&there.mount_options);
    }
    desired
}

pub(super) fn attribute<'a>(volume: &'a PersistentVolume, name: &str) -> Option<&'a str> {
    let csi = volume.spec.as_ref()?.csi.as_ref()?;
    let value = csi.volume_attributes.as_ref()?.get(name);
    value.map(String::as_str).filter(|value| !value.is_empty())
}

/// The labels of the volumes of a Dataset (of that uid).
pub(super) fn labels_of(dataset: &Key, uid: &str) -> Labels {
    labels([
        (MANAGED_BY, MANAGER),
        (DATASET, uid),
        (DATASET_NAMESPACE, &dataset.namespace),
        (DATASET_NAME, &dataset.name),
    ])
}

/// The attributes by which a node finds a Dataset.
pub(super) fn location(dataset: &Key, cluster: &Names) -> Labels {
    labels([
        ("cluster", &cluster.uid),
        ("masters", &cluster.addresses().to_string()),
        ("path", &root(dataset)),
    ])
}

/// The PersistentVolume of a Dataset (of that uid) for a claim.
pub fn volume(dataset: &Key, uid: &str, cluster: &Names, claimant: &Claimant) -> PersistentVolume {
    let claim = ObjectReference {
        api_version: Some("v1".to_owned()),
        kind: Some("PersistentVolumeClaim".to_owned()),
        namespace: Some(claimant.claim.namespace.clone()),
        name: Some(claimant.claim.name.clone()),
        uid: claimant.uid.clone(),
        ..ObjectReference::default()
    };
    let is_writable = claimant.modes.iter().any(|mode| mode != READ_ONLY);
    let needs_worker = is_writable || claimant.is_isolated;
    let writers = if needs_worker {
        &claimant.writers
    } else {
        &Nodes::all()
    };
    // The kubelet mounts with the first one.
    let mut modes = claimant.modes.clone();
    modes.sort_by_key(|mode| mode == READ_ONLY);
    let attributes = [
        ("subPath", claimant.sub_path.clone()),
        ("writable", is_writable.then(|| true.to_string())),
    ];
    let attributes = attributes.into_iter();
    let attributes = attributes.filter_map(|(name, value)| Some((name.to_owned(), value?)));
    PersistentVolume {
        metadata: ObjectMeta {
            name: Some(name(&claimant.handle)),
            annotations: (claimant.is_provisioned)
                .then(|| [(PROVISIONED_BY.to_owned(), DRIVER.to_owned())].into()),
            labels: Some(labels_of(dataset, uid)),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeSpec {
            capacity: Some(quantities([("storage", &claimant.size)])),
            access_modes: Some(modes),
            volume_mode: Some("Filesystem".to_owned()),
            persistent_volume_reclaim_policy: Some(
                if claimant.is_deleted { DELETE } else { RETAIN }.to_owned(),
            ),
            storage_class_name: Some(claimant.class.clone()),
            claim_ref: Some(claim),
            mount_options: claimant.mount_options.clone(),
            node_affinity: affinity(writers, &claimant.topologies),
            csi: Some(CSIPersistentVolumeSource {
                driver: DRIVER.to_owned(),
                volume_handle: claimant.handle.clone(),
                read_only: Some(!is_writable),
                volume_attributes: Some(attributes.chain(location(dataset, cluster)).collect()),
                ..CSIPersistentVolumeSource::default()
            }),
            ..PersistentVolumeSpec::default()
        }),
        ..PersistentVolume::default()
    }
}

/// The claim with the Dataset's name.
///
/// It does not name the volume, which names it. If both named each other, two workers of the
/// controller manager would bind them at the same time, one of them would fail, and retry only
/// after 15 seconds.
///
/// It has no owner, because a deletion in the foreground would delete it while it is in use. The operator deletes it.
pub fn claim(dataset: &Key, uid: &str, mode: &str, size: &str) -> PersistentVolumeClaim {
    let labels = labels([
        (MANAGED_BY, MANAGER),
        (DATASET, uid),
        (DATASET_NAME, &dataset.name),
    ]);
    PersistentVolumeClaim {
        metadata: ObjectMeta {
            name: Some(dataset.name.clone()),
            namespace: Some(dataset.namespace.clone()),
            labels: Some(labels),
            ..ObjectMeta::default()
        },
        spec: Some(PersistentVolumeClaimSpec {
            access_modes: Some(vec![mode.to_owned()]),
            volume_mode: Some("Filesystem".to_owned()),
            storage_class_name: Some(String::new()),
            resources: Some(VolumeResourceRequirements {
                requests: Some(quantities([("storage", size)])),
                ..VolumeResourceRequirements::default()
            }),
            ..PersistentVolumeClaimSpec::default()
        }),
        ..PersistentVolumeClaim::default()
    }
}
