//! The requests that remove or rename a file, in a mount with one store or two. Pure.
//!
//! A name leaves the secondary store first, so that no older version appears after a crash.

use forebay_meta::{Relocation, RelocationState};
use forebay_types::{Fingerprint, Side};
use forebay_ufs::Object;

/// What the stores have under a key.
#[derive(Clone, Debug, Default)]
pub(super) struct Found {
    pub(super) primary: Option<Fingerprint>,
    pub(super) secondary: Option<Fingerprint>,
    /// The secondary store has a version that the mount has never shown.
    pub(super) is_unseen: bool,
    /// The primary store has a copy that no record tells of yet.
    pub(super) is_copied: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Delete(Side, Fingerprint),
    /// Gives the version of the secondary store the name of a conflict.
    Preserve(Fingerprint),
    /// Gives a version the new key in its own store, in place of another.
    Rename(Side, Fingerprint, Option<Fingerprint>),
    /// Copies a version from the secondary store to the new key in the primary one.
    Transfer(Fingerprint, Fingerprint),
    /// Records that this version of the secondary store under the new key is outdated.
    Supersede(Fingerprint),
}

impl Found {
    /// In a mount with one store.
    pub(super) fn only(primary: Option<Fingerprint>) -> Found {
        Found {
            primary,
            ..Found::default()
        }
    }

    pub(super) fn shown(&self) -> Option<&Fingerprint> {
        self.primary.as_ref().or(self.secondary.as_ref())
    }

    fn clear_secondary(&self) -> Option<Step> {
        let version = self.secondary.clone()?;
        Some(if self.is_unseen {
            Step::Preserve(version)
        } else {
            Step::Delete(Side::Secondary, version)
        })
    }
}

pub(super) fn remove(found: &Found) -> Vec<Step> {
    let primary = found
        .primary
        .clone()
        .map(|version| Step::Delete(Side::Primary, version));
    found.clear_secondary().into_iter().chain(primary).collect()
}

/// A file stays in its store, unless the primary one would hide it there.
pub(super) fn rename(from: &Found, to: &Found) -> Vec<Step> {
    match (
        from.primary.clone(),
        from.secondary.clone(),
        to.primary.clone(),
    ) {
        (Some(version), _, replaces) => {
            let outdated = to
                .secondary
                .clone()
                .filter(|_| replaces.is_none() || to.is_copied)
                .map(Step::Supersede);
            [
                from.clear_secondary(),
                Some(Step::Rename(Side::Primary, version, replaces)),
                outdated,
            ]
            .into_iter()
            .flatten()
            .collect()
        }
        (None, Some(version), Some(replaces)) => vec![
            Step::Transfer(version.clone(), replaces),
            Step::Delete(Side::Secondary, version),
        ],
        (None, Some(version), None) => {
            vec![Step::Rename(Side::Secondary, version, to.secondary.clone())]
        }
        (None, None, _) => Vec::new(),
    }
}

/// Stands for the source in the record of an outdated copy, while one of this size may replace that at any time.
pub(crate) fn replacing(size: u64) -> Fingerprint {
    Fingerprint {
        size,
        mtime_ns: -1,
        etag: String::new(),
    }
}

/// The version of the secondary store that a record accounts for.
pub(super) fn accounted(record: &Relocation) -> Option<&Fingerprint> {
    match (&record.state, record.to) {
        (RelocationState::Copied { .. }, Side::Primary) => Some(&record.source),
        (RelocationState::Copied { copy, .. }, Side::Secondary) => Some(copy),
        _ => None,
    }
}

/// Whether an object of the secondary store may have been written after that of the primary one had hidden it.
pub(super) fn may_be_unseen(
    primary: &Object,
    secondary: &Object,
    record: Option<&Relocation>,
) -> bool {
    match record
        .filter(|it| it.source != replacing(secondary.fingerprint.size))
        .and_then(accounted)
    {
        Some(known) => *known != secondary.fingerprint,
        // A copy of tiering whose answer was lost.
        None if record.is_some_and(|it| {
            it.to == Side::Secondary
                && it.state == RelocationState::Copying
                && it.source.size == secondary.fingerprint.size
        }) =>
        {
            false
        }
        None => secondary.mtime_ns > primary.mtime_ns,
    }
}
