//! A volume is mounted on the node once, for all pods.

use super::{Action, Refusal, Seen, restage};
use crate::volume::{Volume, VolumeId, record::Record};
use forebay_service::mount_table::MountTable;
use forebay_types::policy::READERS;
use std::path::{Path, PathBuf};

/// Mounts `volume` at `staging`.
pub fn stage(
    volume: Volume,
    staging: PathBuf,
    record: Option<&Record>,
    seen: &Seen,
) -> Result<Vec<Action>, Refusal> {
    let wanted = Record::staged(volume, staging);
    let Some(record) = record else {
        let mut actions = vec![Action::Save(wanted.clone())];
        actions.extend(restage(&wanted, seen));
        return Ok(actions);
    };
    if !record.volume.is_same(&wanted.volume) {
        return Err(Refusal::Conflict(format!(
            "volume {} is staged, and shows another path or cluster",
            record.id()
        )));
    }
    if record.staging != wanted.staging {
        return Err(Refusal::Conflict(format!(
            "volume {} is staged at {}",
            record.id(),
            record.staging.display()
        )));
    }
    let actions = restage(record, seen);
    if actions.is_empty() || record.volume == wanted.volume {
        return Ok(actions);
    }
    // Whatever else its PersistentVolume says now counts when it is mounted anew.
    let mut changed = record.clone();
    changed.volume = wanted.volume;
    let mut all = vec![Action::Save(changed.clone())];
    all.extend(restage(&changed, seen));
    Ok(all)
}

/// Mounts a volume anew, as its changed record says.
pub fn replace(changed: Record, seen: &Seen) -> Result<Vec<Action>, Refusal> {
    require_unpublished(&changed, &seen.table)?;
    let actions = restage(&changed, seen);
    Ok([vec![Action::Save(changed)], actions].concat())
}

fn require_unpublished(record: &Record, table: &MountTable) -> Result<(), Refusal> {
    let mut targets = record.targets.keys();
    match targets.find(|target| table.at(target).is_some()) {
        Some(used) => Err(Refusal::Precondition(format!(
            "volume {} is still published at {}",
            record.id(),
            used.display()
        ))),
        None => Ok(()),
    }
}

/// Takes the volume off the node. What is not recorded, or not mounted, is done already.
pub fn unstage(
    id: &VolumeId,
    staging: &Path,
    record: Option<&Record>,
    table: &MountTable,
) -> Result<Vec<Action>, Refusal> {
    if let Some(record) = record {
        if record.staging != staging {
            return Err(Refusal::Precondition(format!(
                "volume {id} is staged at {}, not at {}",
                record.staging.display(),
                staging.display()
            )));
        }
        require_unpublished(record, table)?;
    }
    let mut actions = vec![
        // A FUSE host that has gone must not keep pods from ending; when it comes back with the
        // volume, that is an orphan.
        Action::TryDetach(id.clone()),
        Action::Unmount(staging.to_owned()),
    ];
    // The kubelet removes only the directory that it has named.
    if id.as_str().ends_with(READERS) {
        actions.push(Action::RemoveDir(staging.to_owned()));
    }
    actions.push(Action::Forget(id.clone()));
    Ok(actions)
}
