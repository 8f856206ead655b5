//! Enforces quotas (decision 22).
//!
//! A write waits for the masters only if it is the first one under a quota, or if it does not seem to
//! fit: files may have been deleted, or the quota raised. Other counts run in the background.

mod ledger;

use super::{Failure, Fs, Result, drafts::is_draft, usage};
use crate::inodes::{Backing, master_ino};
use bytes::Bytes;
use forebay_types::{Code, FileKind, Ino, MountId};
use forebay_vfs::Draft;
use ledger::Ledger;
pub(crate) use ledger::Space;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    task::JoinHandle,
    time::{timeout, timeout_at},
};

/// The time between two counts, as a multiple of the duration of the first …
const INTERVAL_FACTOR: u32 = 20;
/// … and at least.
const MIN_INTERVAL: Duration = Duration::from_secs(5);
/// How long a count may take. Also the longest time between two.
const COUNT_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a write waits for a count before the last known figures decide.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// The ledgers of the mounts that are written. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Ledgers(Arc<Mutex<BTreeMap<MountId, Ledger>>>);

impl Ledgers {
    fn of(&self, mount: MountId) -> MappedMutexGuard<'_, Ledger> {
        MutexGuard::map(self.0.lock(), |all| all.entry(mount).or_default())
    }
}

impl<B: Backing> Fs<B> {
    /// Charges the growth of a file to at least `size` bytes, if current figures allow it.
    pub(super) fn try_charge(&self, draft: &Draft, size: u64) -> bool {
        draft.key().is_none_or(|(mount, key)| {
            let mut ledger = self.ledgers.of(mount);
            ledger.due(&key).is_some_and(|due| Instant::now() < due)
                && ledger.charge(&key, || size.saturating_sub(draft.attr().size))
        })
    }

    /// Charges the growth of a file to at least `size` bytes, or fails with `EDQUOT`.
    pub(super) async fn charge(&self, draft: &Draft, size: u64) -> Result<()> {
        let Some((mount, key)) = draft.key() else {
            return Ok(());
        };
        let running = self.count_if_due(mount, &key);
        if self.try_charge(draft, size) {
            return Ok(());
        }
        let count = running.unwrap_or_else(|| self.count(mount, &key));
        let is_late = timeout(WRITE_TIMEOUT, count).await.is_err();
        let mut ledger = self.ledgers.of(mount);
        if is_late {
            ledger.postpone(&key, Instant::now() + COUNT_TIMEOUT);
        }
        if ledger.charge(&key, || size.saturating_sub(draft.attr().size)) {
            return Ok(());
        }
        let text = format!("cannot write {}: quota exceeded", key.escape_ascii());
        Err(Failure::of(Code::QuotaExceeded, text))
    }

    /// The quota that `df` shows for an inode.
    pub(crate) async fn space(&self, ino: Ino) -> Option<Space> {
        if !self.writable {
            return None;
        }
        let deadline = (Instant::now() + usage::WAIT).into();
        let (mount, key) = timeout_at(deadline, self.key_of(ino)).await.ok()??;
        if let Some(count) = self.count_if_due(mount, &key) {
            let _late = timeout_at(deadline, count).await;
        }
        self.ledgers.of(mount).space(&key)
    }

    /// The mount of an inode, and its key or key prefix.
    async fn key_of(&self, ino: Ino) -> Option<(MountId, Bytes)> {
        if is_draft(ino) {
            return self.drafts.get(ino)?.key();
        }
        let ino = self.root.cluster_ino(self.namespace(), master_ino(ino));
        let ino = ino.await.ok()?.value;
        if self.vfs.attr(ino).await.ok()?.value.kind == FileKind::Directory {
            return self.vfs.keys_in(ino).await.ok();
        }
        let file = self.namespace().file_ref(ino, true).await.ok()?;
        Some((file.mount, file.key))
    }

    /// Starts a count if the figures for a key are missing or expired. Expired ones stay in use meanwhile.
    fn count_if_due(&self, mount: MountId, key: &Bytes) -> Option<JoinHandle<()>> {
        let (mut ledger, now) = (self.ledgers.of(mount), Instant::now());
        match ledger.due(key) {
            Some(due) if now < due => return None,
            Some(_) => ledger.postpone(key, now + COUNT_TIMEOUT),
            None => {}
        }
        Some(self.count(mount, key))
    }

    /// Updates the figures for a key. The task ends within [`COUNT_TIMEOUT`].
    fn count(&self, mount: MountId, key: &Bytes) -> JoinHandle<()> {
        let (namespace, key) = (self.namespace().clone(), key.clone());
        let (ledgers, drafts) = (self.ledgers.clone(), self.drafts.clone());
        tokio::spawn(async move {
            let started = Instant::now();
            let answer = timeout(COUNT_TIMEOUT, namespace.quotas(mount, &key)).await;
            // After the count, so that a file that was stored meanwhile is not counted twice.
            let unstored = drafts.all().into_iter().filter_map(|(_, draft)| {
                let (_, key) = draft.key().filter(|(of, _)| *of == mount)?;
                Some((key, draft.growth()))
            });
            let unstored: Vec<_> = unstored.collect();
            let mut ledger = ledgers.of(mount);
            match answer {
                Ok(Ok(quotas)) => ledger.update(quotas, &unstored),
                Ok(Err(error)) => {
                    tracing::warn!(%error, %mount, "cannot check quotas; using the last known figures");
                }
                Err(_) => {
                    tracing::warn!(%mount, "checking quotas timed out; using the last known figures");
                }
            }
            let interval = (started.elapsed() * INTERVAL_FACTOR).clamp(MIN_INTERVAL, COUNT_TIMEOUT);
            ledger.postpone(&key, Instant::now() + interval);
        })
    }
}
