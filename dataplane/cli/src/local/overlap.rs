//! Refuses mounts whose server would have to read through the mount itself, and would hang.

use super::plan::Plan;
use crate::failure::Failure;
use forebay_types::MountSpec;
use forebay_ufs_spec::local;
use std::path::{Path, PathBuf};

pub(super) fn check(plan: &Plan, mount_point: &Path) -> Result<(), Failure> {
    check_stores(&plan.mounts, mount_point)?;
    let tiers = plan.tiers.iter().map(|tier| &tier.dir);
    for dir in tiers.chain([&plan.data_dir]) {
        if real_path(dir).starts_with(real_path(mount_point)) {
            return Err(Failure::usage(format!(
                "the cache {} is inside the mount point {}: choose a directory outside it",
                dir.display(),
                mount_point.display()
            )));
        }
    }
    Ok(())
}

/// Fails if a directory store contains `mount_point`.
pub(crate) fn check_stores(mounts: &[MountSpec], mount_point: &Path) -> Result<(), Failure> {
    let prefix = format!("{}://", local::STORE.scheme);
    let uris = mounts
        .iter()
        .flat_map(|it| [Some(it.uri.as_str()), it.secondary()]);
    for dir in uris.flatten().filter_map(|uri| uri.strip_prefix(&prefix)) {
        let dir = Path::new(dir);
        if dir.is_absolute() && real_path(mount_point).starts_with(real_path(dir)) {
            return Err(Failure::usage(format!(
                "the store {} contains its own mount point {}: mount it outside the store",
                dir.display(),
                mount_point.display()
            )));
        }
    }
    Ok(())
}

/// Resolves symbolic links as far as the path can be followed.
pub(super) fn real_path(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let resolved = path.ancestors().find_map(|above| {
        let below = path.strip_prefix(above).ok()?;
        Some(above.canonicalize().ok()?.iter().chain(below).collect())
    });
    resolved.unwrap_or(path)
}
