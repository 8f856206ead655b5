//! The dirty files of all workers, by their heartbeats.

use crate::{
    error::{Error, Result},
    jobs::Context,
    mounts::Mounts,
    paths::join,
};
use bytes::Bytes;
use forebay_meta::{Meta, Mount, OutboxRow};
use forebay_proto::v1::DirtyFiles;
use forebay_types::{Code, MountId, policy::is_within};
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The dirty files that may be below a path. `fresh`: including all that were closed before the call.
pub async fn dirty(context: &Context, path: &[u8], fresh: bool) -> Option<DirtyFiles> {
    let mounts = writable_around(&context.mounts, path);
    if mounts.iter().any(|(_, mount)| mount.spec.has_dirty_files()) {
        if fresh {
            context.workers.reported().await;
        } else {
            context.workers.settled().await;
        }
    }
    let meta = context.namespace.meta();
    let of_mount = |mount| [context.workers.dirty(mount), other_rows(meta, mount)].concat();
    reported_below(&context.mounts, of_mount, path)
}

/// The rows of the outbox that no worker reports.
pub fn other_rows(meta: &Meta, mount: MountId) -> Vec<DirtyFiles> {
    // The journal stops at a damaged table.
    let rows = meta.outbox(mount, b"").unwrap_or_default().into_iter();
    let rows = rows.filter(|(_, row)| !row.wanted.is_held());
    let report = |(key, row): (Bytes, OutboxRow)| DirtyFiles {
        prefix: key.slice(
            ..key
                .iter()
                .rposition(|it| *it == b'/')
                .map_or(0, |at| at + 1),
        ),
        files: 1,
        oldest_ns: row.since.ns,
        newest_ns: row.since.ns,
        failed: row.failure.is_some().into(),
        error: row.failure.map_or_default(|it| it.reason),
        ..DirtyFiles::default()
    };
    rows.map(report).collect()
}

/// The dirty files that may be below a path, according to the heartbeats so far.
pub fn reported_below(
    mounts: &Mounts,
    of_mount: impl Fn(MountId) -> Vec<DirtyFiles>,
    path: &[u8],
) -> Option<DirtyFiles> {
    let mounts = writable_around(mounts, path);
    DirtyFiles::total(mounts.iter().flat_map(|(id, mount)| {
        of_mount(*id).into_iter().filter(|dirty| {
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
pub async fn require_clean(context: &Context, path: &str) -> Result<()> {
    let mut renames = context.namespace.meta().renames().into_iter();
    if renames.any(|(_, rename)| context.mounts.path(rename.mount).as_deref() == Some(path)) {
        let text =
            format!("{path} is busy: its under store is still following the rename of a directory");
        return Err(Error::new(Code::NotEmpty, text));
    }
    match dirty(context, path.as_bytes(), true).await {
        Some(dirty) => Err(Error::new(
            Code::NotEmpty,
            format!("{path} is busy: {dirty}"),
        )),
        None => Ok(()),
    }
}

/// Waits until the under store has the files below a path that were closed before the call. Fails if an upload does.
pub async fn await_stored(context: &Context, path: &str) -> Result<()> {
    let mut horizon = None;
    while let Some(dirty) = dirty(context, path.as_bytes(), horizon.is_none()).await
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
