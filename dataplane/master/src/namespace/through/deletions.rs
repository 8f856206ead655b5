//! Deletes objects whose keys programs may write at any time (decision 55).
//!
//! Most stores cannot compare and delete in one step, so a request that arrives late deletes whatever has the key then.
//! The journal records each request, and no change of its key is confirmed until it was answered or is too old to arrive.

use super::writer;
use crate::{
    error::{Error, Result},
    namespace::key_locks::{KeyGuard, KeyLocks, Subtree, of_object},
    raft::proposer::Proposer,
};
use bytes::Bytes;
use forebay_meta::{Command, Meta};
use forebay_service::Shutdown;
use forebay_types::{Code, Fingerprint, MountId};
use forebay_ufs::{Object, UnderStore};
use std::{future::poll_fn, sync::Arc, task::Poll, time::Duration};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until, timeout_at},
};

/// How long after its record a deletion may send requests …
const SENT: Duration = Duration::from_secs(10);

/// … and how long after that one without an answer may still take effect.
const LATE: Duration = Duration::from_secs(15);

/// Those of one term. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Deletions {
    proposer: Arc<Proposer>,
    pending: Arc<KeyLocks>,
    /// The keys of operations that wait for them.
    held_up: Arc<KeyLocks>,
    shutdown: Shutdown,
}

/// Keeps changes of a key waiting.
struct Pending {
    proposer: Arc<Proposer>,
    mount: MountId,
    key: Bytes,
    sent_until: Instant,
    _blocked: KeyGuard,
}

impl Deletions {
    /// Resumes the deletions that earlier leaders left unanswered.
    pub(crate) fn take_over(
        meta: &Meta,
        proposer: Arc<Proposer>,
        shutdown: &Shutdown,
    ) -> Result<Deletions> {
        let deletions = Deletions {
            proposer,
            pending: Arc::default(),
            held_up: Arc::default(),
            shutdown: shutdown.clone(),
        };
        for (mount, key) in meta.pending_deletions()? {
            shutdown.spawn(deletions.begin(mount, key).expire());
        }
        Ok(deletions)
    }

    fn begin(&self, mount: MountId, key: Bytes) -> Pending {
        Pending {
            _blocked: self.pending.block(of_object(mount, &key)),
            proposer: self.proposer.clone(),
            mount,
            key,
            sent_until: Instant::now() + SENT,
        }
    }

    /// Deletes a version of an object, also if the caller gives up. The caller has the lock of the key.
    pub(crate) async fn delete(
        &self,
        mount: MountId,
        store: Arc<dyn UnderStore>,
        object: Object,
    ) -> Result<()> {
        let (pending, (answer, answered)) = (self.begin(mount, object.key), oneshot::channel());
        self.shutdown.spawn(async move {
            let retried = store.requests().retried;
            let result = pending.send(&*store, &object.fingerprint).await;
            // The answer to a repeated request says nothing of the first one. Retries of other requests only cost time.
            let is_unanswered = store.requests().retried != retried
                || result
                    .as_ref()
                    .is_err_and(|error| error.code.is_transient());
            if is_unanswered {
                let _ = answer.send(result);
                pending.expire().await;
            } else {
                pending.end().await;
                let _ = answer.send(result);
            }
        });
        answered
            .await
            .map_err(|_| Error::new(Code::NotLeader, "the leader has changed"))?
    }

    /// Lets operations go first that earlier deletions have held up. To be called before the key is locked.
    pub(crate) async fn give_way(&self, mount: MountId, key: &[u8]) {
        let key = of_object(mount, key);
        self.pending.wait(&key).await;
        self.held_up.wait(&key).await;
    }

    /// Locks keys at a time when none of them has a pending deletion. Waits for those without the lock, which readers need, too.
    pub(super) async fn lock_after(&self, locks: &Arc<KeyLocks>, keys: &[Subtree]) -> KeyGuard {
        let mut place = None;
        loop {
            let guard = locks.lock(keys.to_vec()).await;
            if !self.pending.is_locked(keys) {
                return guard;
            }
            place.get_or_insert_with(|| self.held_up.block(keys.to_vec()));
            drop(guard);
            self.pending.wait(keys).await;
        }
    }
}

impl Pending {
    async fn record(&self, is_pending: bool) -> Result<()> {
        let (mount, key) = (self.mount, self.key.clone());
        self.proposer
            .propose(Command::Deletion {
                mount,
                key,
                is_pending,
            })
            .await
            .map(drop)
    }

    async fn send(&self, store: &dyn UnderStore, version: &Fingerprint) -> Result<()> {
        let mut delete = writer(store)?.delete(&self.key, version);
        self.record(true).await?;
        // A timeout alone would poll it once more, also in a process that was paused for an hour.
        let in_time = poll_fn(|cx| {
            if Instant::now() < self.sent_until {
                delete.as_mut().poll(cx)
            } else {
                Poll::Pending
            }
        });
        let late = |_| {
            Error::new(
                Code::Timeout,
                format!("the store has not deleted it in {SENT:?}"),
            )
        };
        Ok(timeout_at(self.sent_until, in_time).await.map_err(late)??)
    }

    async fn expire(self) {
        sleep_until(self.sent_until + LATE).await;
        self.end().await;
    }

    async fn end(self) {
        if let Err(error) = self.record(false).await {
            tracing::debug!(%error, "the next leader will wait for a deletion that has ended");
        }
    }
}
