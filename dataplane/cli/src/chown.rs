//! `forebay chown`: gives directories to the user of a worker. The kubelet creates host paths for root, and
//! does not apply `fsGroup` to them.

use crate::{args::ChownArgs, failure::Failure};
use std::{
    fs, io,
    os::unix::fs::{MetadataExt as _, lchown},
    path::Path,
};

pub(crate) fn run(args: &ChownArgs) -> Result<(), Failure> {
    args.dirs.iter().try_for_each(|dir| {
        give(dir, args.user).map_err(|error| {
            Failure::run(format!(
                "cannot give {} to user {}: {error}; use a local file system",
                dir.display(),
                args.user
            ))
        })
    })
}

/// Changes a directory last, so one that belongs to the user is complete and need not be read again.
fn give(path: &Path, user: u32) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.uid() == user {
        return Ok(());
    }
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            give(&entry?.path(), user)?;
        }
    }
    lchown(path, Some(user), Some(user))
}
