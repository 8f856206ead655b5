//! The mode, owner and time that a file passes on to its copies and to its next content. Blocks.

use super::root::Root;
use crate::description::Description;
use std::{
    fs::{File, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::Path,
};

pub(super) const SERVICE: &str = "file";

pub(super) fn describe(root: &Root, path: &Path) -> io::Result<Description> {
    let found = root.metadata(path)?;
    // A file may get another owner, so it must not stay set-user-ID.
    let kept = if found.is_dir() { 0o3777 } else { 0o777 };
    Ok(Description {
        service: SERVICE.to_owned(),
        mode: Some(found.mode() & kept),
        owner: Some((found.uid(), found.gid())),
        modified: found.modified().ok(),
        ..Description::default()
    })
}

/// As far as the file system has modes, and this process may set owners. `more`: further permission bits.
pub(super) fn apply(file: &File, original: &Description, more: u32) -> io::Result<()> {
    let (Some(mode), Some((user, group))) = (original.mode, original.owner) else {
        return Ok(());
    };
    let results = [
        file.set_permissions(Permissions::from_mode(mode | more)),
        original
            .modified
            .map_or(Ok(()), |time| file.set_modified(time)),
        fchown(file, None, Some(group)),
        fchown(file, Some(user), None),
    ];
    let is_beyond = |error: &io::Error| {
        matches!(
            error.kind(),
            ErrorKind::PermissionDenied | ErrorKind::Unsupported | ErrorKind::InvalidInput
        )
    };
    results
        .into_iter()
        .filter_map(Result::err)
        .find(|error| !is_beyond(error))
        .map_or(Ok(()), Err)
}
