//! Whether the workers use the present settings of a mount, so that the former key or endpoint can be switched off.

use crate::leader::term::LeaderTerm;
use forebay_types::{MountId, Sealed};
use forebay_ufs::settings_digest;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

/// The digest of the settings of each mount.
type Digests = BTreeMap<MountId, u64>;

/// The mounts whose last change has not reached every live worker.
pub(crate) fn spreading(term: &LeaderTerm, now: Instant) -> BTreeSet<MountId> {
    let present = term.mounts.rows().into_iter().map(|(id, row)| {
        let credentials = row.spec.credentials.as_ref().map(Sealed::id);
        (id, settings_digest(&row.spec, credentials.as_ref()))
    });
    let (present, used) = (present.collect(), term.workers().settings(now));
    used.iter()
        .flat_map(|used| outdated(&present, used))
        .collect()
}

/// A worker asks for a mount that it lacks. That counts only if it still has a removed one, which may be the former store.
fn outdated(present: &Digests, used: &Digests) -> Vec<MountId> {
    let has_removed = used.keys().any(|id| !present.contains_key(id));
    let outdated = present
        .iter()
        .filter(|(id, digest)| used.get(id).map_or(has_removed, |used| used != *digest));
    outdated.map(|(id, _)| *id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_and_replaced_mounts_are_outdated_but_new_ones_are_not() {
        let digests = |all: &[(u32, u64)]| {
            all.iter()
                .map(|(id, digest)| (MountId(*id), *digest))
                .collect()
        };
        let outdated = |used| outdated(&digests(&[(1, 10), (3, 30)]), &digests(used));
        assert_eq!(outdated(&[(1, 10), (3, 30)]), []);
        assert_eq!(outdated(&[(1, 10)]), []);
        assert_eq!(outdated(&[(1, 11), (3, 30)]), [MountId(1)]);
        assert_eq!(outdated(&[(1, 10), (2, 20)]), [MountId(3)]);
    }
}
