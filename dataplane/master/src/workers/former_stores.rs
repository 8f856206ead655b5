//! Whether a store that was removed from a mount can be switched off (`docs/internals/writing.md`).

use crate::leader::term::LeaderTerm;
use forebay_namespace::error::Result;
use forebay_types::MountId;
use forebay_ufs::secondary_id;
use std::{collections::BTreeSet, time::Instant};

/// The mounts for which the leader or a worker may still ask a secondary store that they no longer have.
pub(crate) fn using_former_secondary(term: &LeaderTerm, now: Instant) -> Result<BTreeSet<MountId>> {
    let meta = term.namespace.meta();
    let is_settling = now < term.workers().settled_at();
    let mut in_use = term.workers().secondaries(now);
    for (mount, ids) in term
        .mounts
        .secondaries
        .by_mount(|id| meta.mount(id).is_some())
    {
        in_use.extend(ids.into_iter().map(|id| (mount, id)));
    }
    let mut unknown = Vec::new();
    for (mount, row) in term.mounts.rows() {
        if let Some(uri) = row.spec.secondary() {
            in_use.remove(&(mount, secondary_id(uri)));
        } else if is_settling && !meta.relocations(mount, b"", 1)?.is_empty() {
            // It has had a second store, and a new leader has not heard from all workers.
            unknown.push(mount);
        }
    }
    Ok(in_use
        .into_iter()
        .map(|(mount, _)| mount)
        .chain(unknown)
        .collect())
}
