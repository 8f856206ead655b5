//! Waits until a store has what the tree had at an index of the journal.

use super::{
    Outbox, PATIENCE, Urgency, is_within,
    plan::{Rows, waits_for},
    quotas_of,
};
use crate::{
    change::key_locks::Subtree,
    error::{Error, Result},
    paths::prefix_in,
    tree::unknown,
};
use bytes::Bytes;
use forebay_meta::{Meta, OutboxRow, SendFailure};
use forebay_proto::v1::Flush;
use forebay_types::{Code, Ino, Name};
use std::{pin::pin, time::Duration};
use tokio::time::{Instant, timeout};

/// How often rows are looked at while no request ends.
const INTERVAL: Duration = Duration::from_millis(100);

/// The rows of a subtree that have been there since an index.
fn rows_of(meta: &Meta, (mount, prefix): &Subtree, index: u64) -> Result<Vec<(Bytes, OutboxRow)>> {
    let mut rows = meta.outbox(*mount, prefix)?;
    if let Some(own) = prefix.strip_suffix(b"/") {
        let row = meta.outbox_row(*mount, own)?;
        rows.extend(row.map(|row| (Bytes::copy_from_slice(own), row)));
    }
    rows.retain(|(_, row)| row.since.index <= index);
    Ok(rows)
}

/// The failure of a row outside of a subtree, if the `rows` of that wait for such a one.
fn failure_ahead(
    meta: &Meta,
    (mount, prefix): &Subtree,
    rows: &Rows,
) -> Result<Option<SendFailure>> {
    if rows.is_empty() || rows.iter().any(|(_, row)| row.sent.is_some()) {
        return Ok(None);
    }
    let mut failing = meta.outbox(*mount, b"")?;
    failing.retain(|(key, row)| row.failure.is_some() && !is_within(key, prefix));
    if !waits_for(rows, &failing, &quotas_of(meta, *mount)) {
        return Ok(None);
    }
    Ok(failing.pop().and_then(|(_, row)| row.failure))
}

/// `Renaming`: the store is still getting such rows. `Unconfirmed`: a request has failed since the index, for a reason that
/// may pass. `Internal`: the store has refused one.
fn require(meta: &Meta, subtree: &Subtree, index: u64) -> Result<()> {
    let rows = rows_of(meta, subtree, index)?;
    let failures = rows.iter().filter_map(|(_, row)| row.failure.clone());
    let failures = failures.filter(|it| it.index > index);
    let failures = failures.chain(failure_ahead(meta, subtree, &rows)?);
    if let Some(failure) = failures.max_by_key(|it| it.is_refusal) {
        let code = if failure.is_refusal {
            Code::Internal
        } else {
            Code::Unconfirmed
        };
        let text = format!(
            "the under store lacks an earlier change: {}",
            failure.reason
        );
        return Err(Error::new(code, text));
    }
    if rows.is_empty() {
        return Ok(());
    }
    let text = "the store is still getting earlier changes";
    Err(Error::new(Code::Renaming, text))
}

/// What a client asks for. A directory includes the mounts below it.
fn subtrees(meta: &Meta, dir: Ino, flush: &Flush) -> Result<Vec<Subtree>> {
    let state = meta.dir_state(dir)?.ok_or_else(|| unknown(dir))?;
    if !flush.name.is_empty() {
        let prefix = prefix_in(&state, &Name::new(flush.name.clone())?);
        return Ok(state
            .mount
            .map(|mount| (mount, prefix))
            .into_iter()
            .collect());
    }
    let path = meta.path(dir)?.ok_or_else(|| unknown(dir))?;
    let mut mounts = meta.mounts();
    mounts.retain(|(id, mount)| {
        Some(*id) != state.mount
            && forebay_types::policy::is_within(mount.spec.path.as_bytes(), &path)
    });
    let own = state.mount.map(|mount| (mount, state.prefix.to_vec()));
    let below = mounts.into_iter().map(|(id, _)| (id, Vec::new()));
    let counts = |(mount, _): &Subtree| {
        !flush.is_of_write_back
            || meta
                .mount(*mount)
                .is_some_and(|it| it.spec.has_dirty_files())
    };
    Ok(own.into_iter().chain(below).filter(counts).collect())
}

/// Fails until the store has what a client waits for; with `Renaming` if that only takes time.
pub fn require_flushed(meta: &Meta, dir: Ino, flush: &Flush) -> Result<()> {
    let subtrees = subtrees(meta, dir, flush)?;
    let require = |subtree| require(meta, subtree, flush.index);
    subtrees.iter().try_for_each(require)
}

impl Outbox {
    /// Sends the rows that a client waits for without their rest.
    pub fn urge_for(&self, dir: Ino, flush: &Flush) -> Result<()> {
        for subtree in subtrees(&self.meta, dir, flush)? {
            self.urge(subtree, flush.index);
        }
        Ok(())
    }

    fn urge(&self, subtree: Subtree, index: u64) {
        let mut state = self.state.lock();
        if !state.mounts.contains_key(&subtree.0) {
            return;
        }
        let now = Instant::now();
        let new = Urgency {
            index: 0,
            began: now,
            until: now,
        };
        let urgency = state.urgent.entry(subtree).or_insert(new);
        if index > urgency.index {
            *urgency = Urgency { index, ..new };
            self.woken.notify_one();
        }
        urgency.until = now + PATIENCE;
    }

    /// Waits until the store has what the tree has in the subtrees. `Renaming`: that takes longer.
    pub(crate) async fn flush(&self, subtrees: &[Subtree]) -> Result<()> {
        let index = self.meta.applied();
        let deadline = Instant::now() + PATIENCE;
        for subtree in subtrees {
            loop {
                let mut settled = pin!(self.settled.notified());
                settled.as_mut().enable();
                match require(&self.meta, subtree, index) {
                    Err(error) if error.code == Code::Unconfirmed => {
                        return Err(Error::new(Code::Unavailable, error.message));
                    }
                    Err(error) if error.code == Code::Renaming && Instant::now() < deadline => {}
                    flushed => break flushed?,
                }
                self.urge(subtree.clone(), index);
                let _ = timeout(INTERVAL, settled).await;
            }
        }
        Ok(())
    }
}
