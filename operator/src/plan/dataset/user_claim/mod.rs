//! Plans of claims that users create from a Dataset: `dataSourceRef` names it and annotations select a
//! part, or a StorageClass does both. Each gets a volume of its own, which the plan of the Dataset deletes after the claim.

use crate::plan::{
    dataset::{
        UserVolume,
        claim::VolumeAction,
        clone::{self, Source},
        quota, reclaim,
        rewrite::{self, Target, name_each_other},
        storage_class,
        volume::{self, Claimant, READ_ONLY},
    },
    name::{self, DATASET, DATASET_NAMESPACE, FINALIZER, Key, Names, label, labelled_dataset, uid},
    reason::Reason,
};
use forebay_client::Error as CallError;
use forebay_crds::{CacheCluster, Dataset};
use forebay_health::{Object, Problem};
use forebay_proto::v1::{VolumeJob, volume_job::Kind};
use forebay_types::Code;
use k8s_openapi::api::{
    core::v1::{PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec},
    storage::v1::StorageClass,
};
use kube::ResourceExt;
use std::path::{Component, Path};

/// Annotation with the directory of the Dataset that the volume contains.
pub const SUB_PATH: &str = "forebay.io/sub-path";

pub struct Observed<'a> {
    pub claim: &'a PersistentVolumeClaim,
    /// Of the claim, if it is one of ours that gives it a directory of its own.
    pub class: Option<&'a StorageClass>,
    pub dataset: Option<&'a Dataset>,
    /// Of the Dataset.
    pub cluster: Option<&'a CacheCluster>,
    /// The one that the claim names, or else the one that was created for it.
    pub volume: Option<&'a PersistentVolume>,
    /// All volumes that users have of the Dataset.
    pub user_volumes: &'a [UserVolume],
    /// What the claim names as its source, if that exists.
    pub source: Option<Source>,
}

#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    /// What the masters must have done before the volume is applied.
    pub job: Option<VolumeJob>,
    pub apply: Option<PersistentVolume>,
    pub act: Option<VolumeAction>,
    pub note: Option<Note>,
}

/// An event of the claim, emitted once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// Whether the user must do something.
    pub warning: bool,
    pub reason: Reason,
    pub message: String,
}

impl Plan {
    fn note(warning: bool, reason: Reason, message: String) -> Plan {
        let note = Note {
            warning,
            reason,
            message,
        };
        Plan {
            note: Some(note),
            ..Plan::default()
        }
    }

    fn wait(reason: Reason, message: String) -> Plan {
        Plan::note(false, reason, message)
    }

    pub(crate) fn refused(reason: Reason, message: String) -> Plan {
        Plan::note(true, reason, message)
    }

    /// What remains of the plan when its job has failed. A directory that has files before its claim is never deleted with it.
    pub(crate) fn after_failure(self, error: CallError) -> Plan {
        let is_copy = self.note.is_some_and(|it| it.reason == Reason::Copying);
        let Some(mut volume) = self.apply.filter(|_| !is_copy) else {
            return Plan::refused(Reason::CopyFailed, error.message);
        };
        let path = volume::path(&volume).unwrap_or_default();
        if error.code != Code::NotEmpty {
            let message = format!("cannot find out whether {path} is empty: {}", error.message);
            return Plan::wait(Reason::DatasetNotServed, message);
        }
        let spec = volume.spec.get_or_insert_default();
        spec.persistent_volume_reclaim_policy = Some(volume::RETAIN.to_owned());
        let message = format!(
            "{path} has files already, so its volume gets the reclaim policy Retain: to delete them with the claim, set Delete in PersistentVolume {}",
            volume.name_any()
        );
        Plan {
            apply: Some(volume),
            ..Plan::refused(Reason::DirectoryNotEmpty, message)
        }
    }
}

/// The Dataset from which a user created a claim, by itself or with this StorageClass.
pub fn dataset_of(claim: &PersistentVolumeClaim, class: Option<&StorageClass>) -> Option<Key> {
    if is_view(claim, class) {
        named_by(claim)
    } else {
        storage_class::dataset(class?).ok()
    }
}

/// The Dataset in which the volume of a claim has its directory, even if the StorageClass was replaced. A restored volume follows
/// its StorageClass if the Dataset now is in another namespace.
pub fn provisioned_in(
    volume: &PersistentVolume,
    class: Option<&StorageClass>,
    exists: impl Fn(&Key) -> bool,
) -> Option<Key> {
    volume::provisioned_directory(volume)?;
    let labelled = labelled_dataset(&volume.metadata)?;
    let renamed = class.and_then(|class| storage_class::dataset(class).ok());
    let renamed = renamed
        .filter(|it| it.name == labelled.name && !volume::is_of_user(volume) && !exists(&labelled));
    Some(renamed.unwrap_or(labelled))
}

/// Whether a claim shows the Dataset that it names. One that writes and has a StorageClass of ours gets a copy instead.
fn is_view(claim: &PersistentVolumeClaim, class: Option<&StorageClass>) -> bool {
    let mut modes = claim
        .spec
        .iter()
        .flat_map(|spec| &spec.access_modes)
        .flatten();
    let has_class = class.is_some() || storage_class::is_expected(claim);
    named_by(claim).is_some() && (!has_class || modes.all(|mode| mode == READ_ONLY))
}

/// The Dataset that a claim names.
pub fn named_by(claim: &PersistentVolumeClaim) -> Option<Key> {
    let source = claim.spec.as_ref()?.data_source_ref.as_ref()?;
    if claim.labels().contains_key(DATASET)
        || source.api_group.as_deref() != Some("forebay.io")
        || source.kind != "Dataset"
    {
        return None;
    }
    // The field is dropped by API servers without the gate CrossNamespaceVolumeDataSource, alpha
    // since Kubernetes 1.26.
    let named = source.namespace.as_ref();
    let named = named.or_else(|| claim.annotations().get(DATASET_NAMESPACE));
    let own = || claim.namespace().unwrap_or_default();
    Some(Key::new(named.cloned().unwrap_or_else(own), &source.name))
}

/// Whether a claim is one that users create from Datasets.
pub fn concerns(claim: &PersistentVolumeClaim) -> bool {
    let spec = claim.spec.as_ref();
    let volume = spec.and_then(|spec| spec.volume_name.as_ref());
    // The annotation may be gone by the time that the claim has its volume.
    let has_ours = volume.is_some_and(|name| name.starts_with(volume::PREFIX))
        && !claim.labels().contains_key(DATASET);
    named_by(claim).is_some() || storage_class::is_expected(claim) || has_ours
}

/// Whether Kubernetes waits for a volume of the claim from us.
pub fn waits(claim: &PersistentVolumeClaim) -> bool {
    let is_bound = |spec: &PersistentVolumeClaimSpec| spec.volume_name.is_some();
    storage_class::is_expected(claim)
        && claim.metadata.deletion_timestamp.is_none()
        && !claim.spec.as_ref().is_some_and(is_bound)
}

/// What is wrong with the StorageClass of a claim for which no Dataset can be found.
pub fn wrong_class(class: &StorageClass) -> Option<Note> {
    let message = storage_class::dataset(class).err()?;
    Some(Note {
        warning: true,
        reason: Reason::InvalidStorageClass,
        message,
    })
}

/// The most serious problem of the claim that has a volume.
pub fn problem(volume: &PersistentVolume, problems: &[Problem]) -> Option<Note> {
    let object = Object::Claim(volume::path(volume)?);
    let problem = problems.iter().find(|it| it.object == object)?;
    Some(Note {
        warning: true,
        reason: problem.reason.into(),
        message: problem.message(),
    })
}

/// Plans a claim of the Dataset `of`.
pub fn plan(observed: &Observed<'_>, of: &Key) -> Plan {
    let claim = observed.claim;
    let key = Key::of(claim);
    let uid = uid(claim);
    let spec = claim.spec.clone().unwrap_or_default();
    if claim.metadata.deletion_timestamp.is_some() {
        return Plan::default();
    }
    let is_mine = observed
        .volume
        .is_some_and(|volume| volume::owner(volume) == Some(&uid));
    if let Some(name) = spec
        .volume_name
        .as_ref()
        .filter(|name| !is_mine && **name != volume::name(&uid))
        && !observed
            .volume
            .is_some_and(|volume| name_each_other(volume, claim))
    {
        return not_adopted(name, observed.volume);
    }
    let bound = observed
        .volume
        .filter(|volume| spec.volume_name.is_some() && !volume::is_copying(volume));
    let provisioned = bound.filter(|volume| volume::provisioned_directory(volume).is_some());
    let provisions = provisioned.is_some() || !is_view(claim, observed.class);
    // The same for a Dataset that does not exist, so that a tenant cannot find out the names of another's.
    let not_granted = || {
        let field = if provisions { "provision" } else { "access" };
        let message = format!(
            "Dataset {of} does not exist, or does not allow PersistentVolumeClaims of namespace {}: add the namespace to its spec.{field}.namespaces",
            key.namespace
        );
        Plan::refused(Reason::NotGranted, message)
    };
    let Some(dataset) = observed.dataset else {
        if of.namespace != key.namespace {
            return not_granted();
        }
        return Plan::wait(
            Reason::DatasetNotFound,
            format!("waiting for Dataset {of}, which does not exist"),
        );
    };
    // An existing volume outlasts the grant, for the pods that run.
    let access = if provisions {
        dataset.spec.provision.as_ref()
    } else {
        dataset.spec.access.as_ref()
    };
    let granted = of.namespace == key.namespace || access.is_some_and(|a| a.grants(&key.namespace));
    let is_current = is_mine
        && observed.volume.and_then(|it| label(&it.metadata, DATASET))
            == dataset.metadata.uid.as_deref();
    if !granted && !is_current {
        return not_granted();
    }
    let served = dataset.finalizers().iter().any(|name| name == FINALIZER);
    let leaves = dataset.metadata.deletion_timestamp.is_some();
    let Some(cluster) = observed
        .cluster
        .filter(|_| served && (is_current || !leaves))
    else {
        let Key { namespace, name } = of;
        let state = if leaves {
            "is being deleted"
        } else {
            "cannot be used yet"
        };
        let message =
            format!("Dataset {of} {state}: kubectl describe dataset -n {namespace} {name}");
        return Plan::wait(Reason::DatasetNotServed, message);
    };
    let class = observed.class.filter(|_| provisions);
    let rewritten = |volume| {
        let topologies = class.map(|class| class.allowed_topologies.as_deref().unwrap_or_default());
        let target = Target {
            dataset,
            cluster,
            owner: &uid,
            claim: Some(uid.clone()),
            topologies: if provisions { topologies } else { Some(&[]) },
        };
        rewrite::plan(volume, &target).map(|it| VolumeAction::Rewrite(Box::new(it)))
    };
    if let Some(volume) = provisioned {
        // It keeps its directory, even if the StorageClass is replaced.
        return Plan {
            act: rewritten(volume).or_else(|| quota::expand(claim, volume)),
            ..Plan::default()
        };
    }
    let mut claimant = match claimant(claim, &spec, dataset, cluster, class) {
        Ok(claimant) => claimant,
        Err((reason, message)) => return Plan::refused(reason, message),
    };
    if let Some(handle) = observed.volume.and_then(volume::handle) {
        handle.clone_into(&mut claimant.handle);
    }
    let desired = volume::volume(of, &name::uid(dataset), &Names::of(cluster), &claimant);
    let is_predecessor = |other: &&UserVolume| {
        other.claim.is_none() && volume::path(&other.volume) == volume::path(&desired)
    };
    if provisions && let Some(other) = observed.user_volumes.iter().find(is_predecessor) {
        let message = format!(
            "waiting until volume {} of an earlier claim is deleted",
            other.volume.name_any()
        );
        return Plan::wait(Reason::Waiting, message);
    }
    if let Some(volume) = observed.volume {
        let is_redirected = is_mine && labelled_dataset(&volume.metadata).as_ref() != Some(of);
        if is_redirected || !volume::is_same(volume, &desired) {
            return outdated(volume, &spec);
        }
        if let Some(act) = rewritten(volume) {
            return Plan {
                act: Some(act),
                ..Plan::default()
            };
        }
    }
    let mut desired = volume::settled(desired, observed.volume);
    reclaim::note_stores(&mut desired, dataset);
    if provisions
        && spec.data_source_ref.is_some()
        && observed.volume.is_none_or(volume::is_copying)
    {
        return copy(observed, cluster, desired)
            .unwrap_or_else(|(reason, message)| Plan::refused(reason, message));
    }
    let may_delete = claimant.is_deleted && observed.volume.is_none();
    Plan {
        job: may_delete.then(|| volume::job(&desired, Kind::RequireEmpty)),
        apply: Some(desired),
        ..Plan::default()
    }
}

/// For a claim that names a volume which does not name it.
fn not_adopted(name: &str, volume: Option<&PersistentVolume>) -> Plan {
    let why = match volume {
        None if !name.starts_with(volume::PREFIX) => return Plan::default(),
        None => "does not exist",
        Some(volume) if volume::has_our_name(volume) => "belongs to another claim",
        Some(_) => "is a copy of another volume",
    };
    let message = format!(
        "PersistentVolume {name} {why}: create the PersistentVolumeClaim again without volumeName"
    );
    Plan::refused(Reason::VolumeNotAdopted, message)
}

/// For a claim whose volume shows something else than it asks for.
fn outdated(volume: &PersistentVolume, claim: &PersistentVolumeClaimSpec) -> Plan {
    if claim.volume_name.is_none() {
        return Plan {
            act: Some(VolumeAction::DeleteVolume(volume.name_any(), uid(volume))),
            ..Plan::default()
        };
    }
    let message = "a bound volume cannot show another Dataset or directory: delete the PersistentVolumeClaim and create it again";
    Plan::refused(Reason::VolumeOutdated, message.to_owned())
}

/// The next step for a claim that starts as a copy.
fn copy(
    observed: &Observed<'_>,
    cluster: &CacheCluster,
    desired: PersistentVolume,
) -> Result<Plan, (Reason, String)> {
    let namespace = observed.claim.namespace().unwrap_or_default();
    let source = clone::source_path(
        observed.source.as_ref(),
        sub_path(observed.claim)?,
        &namespace,
        cluster,
    );
    let source = source.map_err(|message| (Reason::SourceNotUsable, message))?;
    let plan = Plan::wait(Reason::Copying, format!("copying the files of {source}"));
    let step = clone::next_step(desired, (observed.source.as_ref(), source), observed.volume);
    let (job, volume) = step.map_err(|message| (Reason::SourceNotUsable, message))?;
    Ok(Plan {
        job: Some(job),
        apply: Some(volume),
        ..plan
    })
}

fn sub_path(claim: &PersistentVolumeClaim) -> Result<Option<&str>, (Reason, String)> {
    let Some(text) = claim
        .annotations()
        .get(SUB_PATH)
        .map(|text| text.trim_end_matches('/'))
    else {
        return Ok(None);
    };
    if text.is_empty()
        || !Path::new(text)
            .components()
            .all(|name| matches!(name, Component::Normal(_)))
    {
        let message =
            format!("annotation {SUB_PATH}: '{text}' must be a relative path without '..'");
        return Err((Reason::SubPathInvalid, message));
    }
    Ok(Some(text))
}

fn claimant(
    claim: &PersistentVolumeClaim,
    spec: &PersistentVolumeClaimSpec,
    dataset: &Dataset,
    cluster: &CacheCluster,
    class: Option<&StorageClass>,
) -> Result<Claimant, (Reason, String)> {
    let modes = spec.access_modes.clone().unwrap_or_default();
    if spec.volume_mode.as_deref() == Some("Block") {
        let message = "volumes of Datasets are directories: create the PersistentVolumeClaim with volumeMode Filesystem";
        return Err((Reason::ModeNotSupported, message.to_owned()));
    }
    if class.is_some() {
        let refuse = |message: &str| Err((Reason::ModeNotSupported, message.to_owned()));
        if spec.data_source_ref.is_none() && modes.iter().all(|mode| mode == READ_ONLY) {
            return refuse(
                "a new directory is empty: create the PersistentVolumeClaim with accessModes [ReadWriteMany] or [ReadWriteOnce]",
            );
        }
    }
    if modes.iter().any(|mode| mode != READ_ONLY) && dataset.spec.write.is_none() {
        let message = format!(
            "the Dataset is read-only: create the PersistentVolumeClaim with accessModes [{READ_ONLY}], or let pods change files with write: {{mode: through}} in the spec of the Dataset"
        );
        return Err((Reason::ModeNotSupported, message));
    }
    // Access that was granted for reading is not access to change files.
    if modes.iter().any(|mode| mode != READ_ONLY)
        && dataset.namespace() != claim.namespace()
        && class.is_none()
    {
        let message = format!(
            "only the namespace of the Dataset can change its files: create the PersistentVolumeClaim with accessModes [{READ_ONLY}]"
        );
        return Err((Reason::ModeNotSupported, message));
    }
    let sub_path = match class {
        Some(class) => {
            let directory = storage_class::directory(class, &Key::of(claim));
            Some(directory.map_err(|message| (Reason::InvalidStorageClass, message))?)
        }
        None => sub_path(claim)?.map(str::to_owned),
    };
    let requests = spec.resources.as_ref().and_then(|r| r.requests.as_ref());
    let size = requests.and_then(|requests| requests.get("storage"));
    let own = Claimant::own(&Key::of(claim), &uid(claim), READ_ONLY, cluster);
    Ok(Claimant {
        uid: Some(uid(claim)),
        sub_path,
        is_provisioned: class.is_some(),
        is_deleted: class
            .is_some_and(|class| class.reclaim_policy.as_deref() == Some(volume::DELETE)),
        is_isolated: dataset.spec.isolated,
        mount_options: class.and_then(|class| class.mount_options.clone()),
        topologies: class
            .and_then(|class| class.allowed_topologies.clone())
            .unwrap_or_default(),
        class: spec.storage_class_name.clone().unwrap_or_default(),
        size: size.map_or_else(|| own.size.clone(), |size| size.0.clone()),
        modes,
        ..own
    })
}

#[cfg(test)]
mod tests;
