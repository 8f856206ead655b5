//! Keeps requests of the leader from destroying uploads that were acknowledged (`docs/internals/writing.md`).
//!
//! Many stores cannot compare and change in one step, so a deletion or copy hits whatever has its key when it arrives.
//! Workers upload without asking. So each such request is sent within a [`Scope`], and an upload is published only when no
//! scope of its key is open. If one has ended since the upload began, the store is asked whether it still has the upload.

use super::key_locks::{KeyGuard, KeyLocks, Subtree, of_object};
use crate::{error::Result, ports::Journal, start::Start};
use bytes::Bytes;
use forebay_concurrency::Locks;
use forebay_meta::{Command, Meta, Reply};
use forebay_service::Shutdown;
use forebay_types::{MountId, RequestId};
use forebay_ufs::UnderStore;
use parking_lot::Mutex;
use std::{
    future::poll_fn,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering::SeqCst},
    },
    task::Poll,
    time::Duration,
};
use tokio::{
    sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard},
    time::{Instant, sleep, sleep_until, timeout_at},
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// How long after a proof that it leads a master may send requests …
const SENT: Duration = Duration::from_secs(10);
/// … and how long after that one without an answer may still take effect.
pub const LATE: Duration = Duration::from_secs(15);
/// How long an obsolete record waits for a commit that deletes it, too.
const LINGER: Duration = Duration::from_millis(2);
/// Keys share this many records of their last scope. A collision costs one request.
const SLOTS: usize = 1 << 16;

/// That of one term.
pub(super) struct Fence {
    meta: Arc<Meta>,
    journal: Arc<dyn Journal>,
    open: Arc<KeyLocks>,
    /// The keys of operations that wait for scopes.
    held_up: Arc<KeyLocks>,
    /// By the hash of a key, the first index of the journal after its last scope.
    ended: Box<[AtomicU64]>,
    /// Shared by the scopes that rely on the record of a key in the journal.
    records: Locks<(MountId, Bytes)>,
    /// Records that no scope relies on any more.
    obsolete: Mutex<Vec<(Command, OwnedRwLockWriteGuard<()>)>>,
    leads_until: Mutex<Instant>,
    /// Until then, requests of earlier leaders may take effect.
    takeover: Instant,
    shutdown: Shutdown,
}

/// The time in which requests may change a key, or any below it. If one of them has no answer, it outlasts this value.
pub(super) struct Scope {
    fence: Arc<Fence>,
    open: Option<Open>,
    unanswered: AtomicU32,
}

struct Open {
    key: (MountId, Bytes),
    guard: KeyGuard,
    record: Option<OwnedRwLockReadGuard<()>>,
}

impl Fence {
    /// Continues the scopes that earlier leaders have left open.
    pub(super) fn take_over(start: &Start) -> Result<Arc<Fence>> {
        let meta = &start.meta;
        let now = Instant::now();
        let (first, takeover) = if start.has_predecessor {
            (meta.applied() + 1, now + SENT + LATE)
        } else {
            (0, now)
        };
        let fence = Arc::new(Fence {
            meta: meta.clone(),
            journal: start.journal.clone(),
            open: Arc::default(),
            held_up: Arc::default(),
            ended: (0..SLOTS).map(|_| AtomicU64::new(first)).collect(),
            records: Locks::default(),
            obsolete: Mutex::default(),
            leads_until: Mutex::new(now),
            takeover,
            shutdown: start.shutdown.clone(),
        });
        for key in meta.pending_deletions()? {
            let record = fence.records.of(key.clone()).try_read_owned().ok();
            fence.close_at(
                takeover,
                Open {
                    record,
                    ..fence.block(key.0, &key.1)
                },
            );
        }
        Ok(fence)
    }

    /// For a change that a client repeats: an earlier leader may have sent it without a record.
    pub(super) async fn inherit(self: &Arc<Self>, mount: MountId, key: &[u8]) -> Result<()> {
        if Instant::now() < self.takeover
            && let Some(open) = self.open(mount, key).recorded().await?.open.take()
        {
            self.close_at(self.takeover, open);
        }
        Ok(())
    }

    /// How much longer requests may arrive whose records the masters have lost with their state.
    fn after_loss(&self) -> Duration {
        let since = self
            .meta
            .loss()
            .map(|loss| self.journal.now_ns().saturating_sub(loss.at_ns).max(0) as u64);
        let left = since.map_or(Duration::ZERO, |since| {
            LATE.saturating_sub(Duration::from_nanos(since))
        });
        left.min(self.takeover.saturating_duration_since(Instant::now()))
    }

    pub(super) fn open(self: &Arc<Self>, mount: MountId, key: &[u8]) -> Scope {
        Scope {
            fence: self.clone(),
            open: Some(self.block(mount, key)),
            unanswered: AtomicU32::new(0),
        }
    }

    fn block(&self, mount: MountId, key: &[u8]) -> Open {
        let key = key.strip_suffix(b"/").unwrap_or(key);
        Open {
            guard: self.open.block(of_object(mount, key)),
            key: (mount, Bytes::copy_from_slice(key)),
            record: None,
        }
    }

    fn close_at(self: &Arc<Self>, at: Instant, open: Open) {
        let fence = self.clone();
        self.shutdown.spawn(async move {
            sleep_until(at).await;
            fence.close(open);
        });
    }

    fn close(self: &Arc<Self>, Open { key, guard, record }: Open) {
        self.slot(key.0, &key.1)
            .fetch_max(self.meta.applied() + 1, SeqCst);
        drop(guard);
        if record.map(drop).is_some()
            && let Ok(last) = self.records.of(key.clone()).try_write_owned()
        {
            self.obsolete.lock().push((command(key, false), last));
            let fence = self.clone();
            self.shutdown.spawn(async move {
                sleep(LINGER).await;
                if let Err(error) = fence.commit(None).await {
                    tracing::debug!(%error, "the next leader waits for a finished request");
                }
            });
        }
    }

    /// Deletes the obsolete records in the entry of the journal that has a change. Returns the last reply.
    pub(super) async fn commit(
        &self,
        change: Option<(RequestId, Command)>,
    ) -> Result<Option<Reply>> {
        let has_room = change
            .as_ref()
            .is_none_or(|(_, command)| command.is_small());
        let obsolete = if has_room {
            std::mem::take(&mut *self.obsolete.lock())
        } else {
            Vec::new()
        };
        let (mut commands, _unused): (Vec<_>, Vec<_>) = obsolete
            .into_iter()
            .map(|(command, guard)| ((None, command), guard))
            .unzip();
        commands.extend(change.map(|(request, command)| (Some(request), command)));
        if commands.is_empty() {
            return Ok(None);
        }
        Ok(self.journal.propose_all(commands).await?.pop())
    }

    fn slot(&self, mount: MountId, key: &[u8]) -> &AtomicU64 {
        &self.ended[xxh3_64_with_seed(key, mount.0.into()) as usize % SLOTS]
    }

    /// Whether a request may have hit an upload that began after the journal had reached the index `since`.
    pub(super) fn may_have_hit(&self, mount: MountId, key: &[u8], since: u64) -> bool {
        let ends = (0..=key.len()).filter(|end| key.get(*end).is_none_or(|byte| *byte == b'/'));
        // After a loss, the index may be one of another journal.
        self.meta.loss().is_some()
            && (since > self.meta.applied() || Instant::now() < self.takeover)
            || self.is_open(mount, key)
            || ends
                .map(|end| self.slot(mount, &key[..end]))
                .any(|slot| slot.load(SeqCst) > since)
    }

    fn is_open(&self, mount: MountId, key: &[u8]) -> bool {
        self.open.is_locked(&of_object(mount, key))
    }

    pub(super) fn has_scopes(&self, mount: MountId) -> bool {
        self.open.is_locked(&[(mount, Vec::new())])
    }

    /// Waits for the scopes of a key, and for the operations that they have held up. To be called before the key is locked.
    /// Returns whether it had a scope.
    pub(super) async fn give_way(&self, mount: MountId, key: &[u8]) -> bool {
        let key = of_object(mount, key.strip_suffix(b"/").unwrap_or(key));
        let had_scope = self.open.wait(&key).await;
        self.held_up.wait(&key).await;
        had_scope
    }

    /// Locks keys at a time when no request can hit those that are `written`. Waits without the lock, which readers need, too.
    pub(super) async fn lock(
        &self,
        locks: &Arc<KeyLocks>,
        keys: &[Subtree],
        written: &[Subtree],
    ) -> KeyGuard {
        let mut place = None;
        let after_loss = self.after_loss();
        if !after_loss.is_zero() && !written.is_empty() {
            sleep_until(Instant::now() + after_loss).await;
        }
        loop {
            let guard = locks.lock(keys.to_vec()).await;
            if !self.open.is_locked(written) {
                return guard;
            }
            place.get_or_insert_with(|| self.held_up.block(written.to_vec()));
            drop(guard);
            self.open.wait(written).await;
        }
    }

    /// Until when this master may send requests.
    async fn leads_until(&self) -> Result<Instant> {
        let now = Instant::now();
        let until = *self.leads_until.lock();
        if now < until {
            return Ok(until);
        }
        self.journal.confirm_leadership().await?;
        *self.leads_until.lock() = now + SENT;
        Ok(now + SENT)
    }
}

fn command((mount, key): (MountId, Bytes), is_pending: bool) -> Command {
    Command::Deletion {
        mount,
        key,
        is_pending,
    }
}

impl Scope {
    /// Makes later leaders continue it.
    pub(super) async fn recorded(mut self) -> Result<Scope> {
        if let Some(open) = self.open.as_mut().filter(|open| open.record.is_none()) {
            open.record = Some(self.fence.records.of(open.key.clone()).read_owned().await);
            self.fence
                .journal
                .propose(command(open.key.clone(), true))
                .await?;
        }
        Ok(self)
    }

    /// To be called before a client gets its answer, after which it would not tell the next leader.
    pub(super) async fn end(self) -> Result<()> {
        if self.unanswered.load(SeqCst) > 0 {
            self.recorded().await?;
        }
        Ok(())
    }

    /// Counts a request that is under way …
    pub(super) fn sent(&self) {
        self.unanswered.fetch_add(1, SeqCst);
    }

    /// … and one that no longer is.
    pub(super) fn answered(&self) {
        self.unanswered.fetch_sub(1, SeqCst);
    }

    /// Runs requests for as long as this master leads.
    pub(super) async fn send<T>(
        &self,
        store: &dyn UnderStore,
        requests: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let mut requests = pin!(requests);
        let before = store.requests().unanswered;
        self.sent();
        loop {
            let until = self.fence.leads_until().await?;
            // A timeout alone would poll them once more, also in a process that was paused for an hour.
            let in_time = poll_fn(|cx| {
                if Instant::now() < until {
                    requests.as_mut().poll(cx)
                } else {
                    Poll::Pending
                }
            });
            if let Ok(result) = timeout_at(until, in_time).await {
                // The answer to a repeated request says nothing of the first one.
                if store.requests().unanswered == before
                    && !result
                        .as_ref()
                        .is_err_and(|error| error.code == forebay_types::Code::Timeout)
                {
                    self.answered();
                }
                return result;
            }
        }
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        match self.open.take() {
            Some(open) if *self.unanswered.get_mut() > 0 => {
                self.fence.close_at(Instant::now() + LATE, open);
            }
            Some(open) => self.fence.close(open),
            None => {}
        }
    }
}
