//! What stays when a mount is changed: its frozen list, its commit and its claim. Pure.

use crate::error::{Error, Result};
use forebay_types::{Code, MountSpec, mount_option::SECONDARY_PREFIX};
use forebay_ufs_spec::{claim, hub};
use std::path::Path;

#[derive(Debug, PartialEq)]
pub(super) enum Commit {
    /// The store is no repository.
    None,
    Known(String),
    /// The store has to resolve the revision.
    Unknown,
}

pub(super) fn check(wanted: &MountSpec) -> Result<()> {
    if hub::serves(&wanted.uri) && wanted.commit().is_some() {
        return Err(Error::new(
            Code::InvalidArgument,
            "the masters set the option commit: name a commit in the URI, after '@'",
        ));
    }
    Ok(())
}

/// Names, cached bytes and unsent files belong to the directory that the URI has meant so far.
pub(super) fn require_same_claim(wanted: &MountSpec, old: &MountSpec) -> Result<()> {
    for (prefix, is_same) in [
        ("", wanted.uri == old.uri),
        (SECONDARY_PREFIX, wanted.secondary() == old.secondary()),
    ] {
        let key = format!("{prefix}{}", claim::PATH.key);
        if let Some((new, old)) = wanted.options.get(&key).zip(old.options.get(&key))
            && is_same
            && Path::new(new) != Path::new(old)
        {
            return Err(Error::new(
                Code::InvalidArgument,
                format!("{key} was {old}: keep it, or give the claim another name in the URI"),
            ));
        }
    }
    Ok(())
}

/// `old`: what is mounted at the same path.
pub(super) fn freezes(wanted: &MountSpec, old: Option<&MountSpec>) -> bool {
    wanted.frozen().is_some()
        && old.is_none_or(|old| old.uri != wanted.uri || old.frozen() != wanted.frozen())
}

/// A commit stays until all directories are listed again. `remembered`: the one that the caller has seen, or empty.
pub(super) fn commit(wanted: &MountSpec, old: Option<&MountSpec>, remembered: &str) -> Commit {
    if !hub::serves(&wanted.uri) {
        return Commit::None;
    }
    let kept = old
        .filter(|it| it.uri == wanted.uri && !freezes(wanted, old))
        .and_then(MountSpec::commit);
    // A restored backup may have an earlier one.
    Some(remembered)
        .filter(|it| !it.is_empty())
        .or(kept)
        .map_or(Commit::Unknown, |it| Commit::Known(it.to_owned()))
}
