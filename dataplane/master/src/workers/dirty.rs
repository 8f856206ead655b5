//! The dirty files of all workers, by their heartbeats.

use super::registry::Workers;
use crate::{
    access::node::join,
    error::{Error, Result},
    leader::term::LeaderTerm,
    namespace::mounts::Mounts,
};
use forebay_meta::Mount;
use forebay_proto::v1::DirtyFiles;
use forebay_types::{Code, MountId, policy::is_within};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The dirty files that may be below a path. `fresh`: including all that were closed before the call.
pub(crate) async fn dirty(term: &LeaderTerm, path: &[u8], fresh: bool) -> Option<DirtyFiles> {
    let mounts = writable_around(&term.mounts, path);
    if mounts.iter().any(|(_, mount)| mount.spec.writes_back()) {
        if fresh {
            term.workers().reported().await;
        } else {
            term.workers().settled().await;
        }
    }
    reported_below(&term.mounts, term.workers(), path)
}

/// The same by the heartbeats so far.
pub(crate) fn reported_below(
    mounts: &Mounts,
    workers: &Workers,
    path: &[u8],
) -> Option<DirtyFiles> {
    let mounts = writable_around(mounts, path);
    DirtyFiles::total(mounts.iter().flat_map(|(id, mount)| {
        workers
            .dirty(*id, Instant::now())
            .into_iter()
            .filter(|dirty| {
                let directory = dirty.prefix.strip_suffix(b"/");
                directory.is_none_or(|directory| {
                    overlaps(path, &join(mount.spec.path.clone().into(), directory))
                })
            })
    }))
}

/// The writable mounts that may have files below a path.
fn writable_around(mounts: &Mounts, path: &[u8]) -> Vec<(MountId, Mount)> {
    let mut rows = mounts.rows();
    rows.retain(|(_, mount)| {
        mount.spec.is_writable() && overlaps(path, mount.spec.path.as_bytes())
    });
    rows
}

fn overlaps(one: &[u8], other: &[u8]) -> bool {
    is_within(one, other) || is_within(other, one)
}

/// Fails with `NotEmpty` while there are dirty files below a path, or the mount there is renaming a directory.
pub(crate) async fn require_clean(term: &LeaderTerm, path: &str) -> Result<()> {
    let mut renames = term.namespace.meta().renames().into_iter();
    if renames.any(|(_, rename)| term.mounts.path(rename.mount).as_deref() == Some(path)) {
        let text =
            format!("{path} is busy: its under store is still following the rename of a directory");
        return Err(Error::new(Code::NotEmpty, text));
    }
    match dirty(term, path.as_bytes(), true).await {
        Some(dirty) => Err(Error::new(
            Code::NotEmpty,
            format!("{path} is busy: {dirty}"),
        )),
        None => Ok(()),
    }
}

/// Waits until the under store has the files below a path that were closed before the call. Fails if an upload does.
pub(crate) async fn await_stored(term: &LeaderTerm, path: &str) -> Result<()> {
    let mut horizon = None;
    while let Some(dirty) = dirty(term, path.as_bytes(), horizon.is_none()).await
        && dirty.oldest_ns <= *horizon.get_or_insert(dirty.newest_ns)
    {
        if dirty.failed > 0 {
            return Err(Error::new(
                Code::Unavailable,
                format!("files of {path} cannot be uploaded: see the status of the Dataset"),
            ));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
