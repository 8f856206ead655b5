//! Requests for locks. With cluster locks, the volume takes all of them. Otherwise the kernel keeps those of `fcntl`, and
//! [`Flocks`](super::flocks::Flocks) those of `flock`.

use super::{
    failure::{Failure, Result},
    file_system::Fs,
    flocks::{GRACE, taken},
    open_drafts::id,
};
use crate::inodes::Backing;
use backon::{BackoffBuilder as _, ExponentialBuilder};
use forebay_client::call::backoff;
use forebay_types::{Code, Conflict, Ino, LockFamily, LockKind, LockRange};
use forebay_vfs::{LockRequest, Locked};
use std::{future::pending, pin::pin, time::Duration};
use tokio::time::sleep;

/// How often a program that waits for a lock asks for it: at first …
const FIRST_POLL: Duration = Duration::from_millis(5);
/// … and after a while.
const LAST_POLL: Duration = Duration::from_millis(200);

/// A request for a lock through an open file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockCall {
    pub(crate) node: Ino,
    pub(crate) handle: u64,
    pub(crate) request: LockRequest,
}

/// `EAGAIN` would mean that another program has the lock.
fn failed(error: forebay_client::Error) -> Failure {
    let errno = match error.code {
        Code::NoSpace | Code::QuotaExceeded | Code::TooLarge => libc::ENOLCK,
        Code::Stale => libc::ESTALE,
        _ => libc::EIO,
    };
    Failure::new(errno, error.message)
}

impl<B: Backing> Fs<B> {
    /// Takes, changes or releases a lock. Fails with `EWOULDBLOCK` unless the caller `waits`, until that resolves. Returns
    /// whether the kernel has to forget what it has cached of the file.
    pub(crate) async fn lock(
        &self,
        call: LockCall,
        waits: Option<impl Future<Output = ()>>,
    ) -> Result<bool> {
        let (node, request) = (call.node, call.request);
        let is_waiting = waits.is_some();
        let mut signal = pin!(async {
            match waits {
                Some(signal) => signal.await,
                None => pending().await,
            }
            Failure::new(libc::EINTR, "a signal has ended the wait for a lock")
        });
        let Some(writing) = &self.writing else {
            return Err(Failure::new(libc::ENOSYS, "the kernel keeps the locks"));
        };
        if !writing.has_cluster_locks {
            let (flocks, log) = (&writing.flocks, self.drafts.log.as_ref());
            if request.kind == LockKind::Unlock {
                flocks.unlock(log, request.owner);
            } else {
                let lock = (request.owner, request.kind == LockKind::Exclusive);
                tokio::select! {
                    biased;
                    locked = flocks.lock(log, self.serial(node), lock, is_waiting) => locked?,
                    interrupted = signal => return Err(interrupted),
                }
            }
            return Ok(false);
        }
        if request.kind == LockKind::Unlock && self.volume().locks_on(id(node)).is_empty() {
            return Ok(false);
        }
        self.follow(node).await?;
        if request.family == LockFamily::Posix {
            let mut owners = writing.lock_owners.lock();
            let owners = owners.entry(call.handle).or_default();
            owners.extend((!owners.contains(&request.owner)).then_some(request.owner));
        } else if self.holds_other_kind(node, request) {
            // As in Linux. Otherwise two programs that upgrade their locks would wait for each other.
            self.set_lock(node, unlock(request)).await?;
        }
        let pauses = ExponentialBuilder::new()
            .with_min_delay(FIRST_POLL)
            .with_max_delay(LAST_POLL);
        let mut pauses = pauses.with_jitter().without_max_times().build();
        let mut grace = (request.family == LockFamily::Flock).then_some(GRACE);
        loop {
            let pause = match self.set_lock(node, request).await? {
                Locked::Granted { is_outdated } => return Ok(is_outdated),
                Locked::Refused(_) if is_waiting => pauses.next(),
                Locked::Refused(conflict) => grace.take().filter(|_| conflict.is_local),
            };
            // Only between two requests, so that a program that is interrupted does not have the lock.
            tokio::select! {
                () = sleep(pause.ok_or_else(taken)?) => {}
                interrupted = &mut signal => return Err(interrupted),
            }
        }
    }

    async fn set_lock(&self, node: Ino, request: LockRequest) -> Result<Locked> {
        let related = self.drafts.written_by(request.pid);
        let locked = self.volume().lock(id(node), request, related).await;
        locked.map_err(failed)
    }

    fn holds_other_kind(&self, node: Ino, request: LockRequest) -> bool {
        self.volume().locks_on(id(node)).iter().any(|held| {
            (held.owner, held.family) == (request.owner, request.family)
                && held.kind != request.kind
        })
    }

    /// A lock that would prevent this one.
    pub(crate) async fn test_lock(&self, call: LockCall) -> Result<Option<Conflict>> {
        self.follow(call.node).await?;
        let tested = self.volume().test_lock(id(call.node), call.request).await;
        tested.map_err(failed)
    }

    /// Gives an open node a draft, which a lock can move on to later versions.
    async fn follow(&self, node: Ino) -> Result<()> {
        if self.drafts.reader(node).is_none() {
            let draft = self.volume().follow(id(node), self.inode_of(node)?).await;
            let _draft = draft.map_err(failed)?;
            self.drafts.attach(node);
        }
        Ok(())
    }

    /// A file that the masters have forgotten can still be locked.
    async fn serial(&self, node: Ino) -> Ino {
        let written = self.volume().draft_attr(id(node)).map(|attr| attr.serial);
        // For a replaced inode, the masters answer with the file that has its name now, which may be another one.
        let looked_up = || Some(self.writing.as_ref()?.lookups.get(&node)?.1);
        match written.or_else(looked_up) {
            Some(serial) => serial,
            None => self.getattr(node).await.map_or(node, |it| it.value.serial),
        }
    }

    /// Releases the locks of `fcntl` that a process has on a file, because it closes a descriptor of it.
    pub(crate) async fn unlock_at_close(
        &self,
        node: Ino,
        owner: u64,
        process: impl FnOnce() -> u32,
    ) -> Result<()> {
        let Some(writing) = self.writing.as_ref().filter(|it| it.has_cluster_locks) else {
            return Ok(());
        };
        if self.drafts.reader(node).is_none() {
            return Ok(());
        }
        let request = LockRequest {
            owner,
            family: LockFamily::Posix,
            range: LockRange::WHOLE,
            kind: LockKind::Unlock,
            pid: process(),
        };
        self.set_lock(node, request).await?;
        // So that the last close of this open does not release what the process locks through another one.
        for owners in writing.lock_owners.lock().values_mut() {
            owners.retain(|other| *other != owner);
        }
        Ok(())
    }

    /// Releases the locks that belong to an open that has ended; all of them if it was the last one. No program waits for
    /// this, so it is tried until the files are committed or the locks are lost.
    pub(crate) async fn unlock_at_release(&self, node: Ino, handle: u64, flock: Option<u64>) {
        let Some(writing) = &self.writing else {
            return;
        };
        if !writing.has_cluster_locks {
            if let Some(owner) = flock {
                writing.flocks.unlock(self.drafts.log.as_ref(), owner);
            }
            return;
        }
        let owners = writing
            .lock_owners
            .lock()
            .remove(&handle)
            .unwrap_or_default();
        // First: a lock that is taken later has an open that counts.
        let locks = self.volume().locks_on(id(node));
        let is_last = self.drafts.opens(node) + self.inodes().opens(node) <= 1;
        let mut pauses = backoff().without_max_times().build();
        for held in locks {
            let is_own = match held.family {
                LockFamily::Flock => flock == Some(held.owner),
                LockFamily::Posix => owners.contains(&held.owner),
            };
            let request = LockRequest {
                owner: held.owner,
                family: held.family,
                range: LockRange::WHOLE,
                kind: LockKind::Unlock,
                pid: held.pid,
            };
            while (is_own || is_last)
                && let Err(failure) = self.set_lock(node, request).await
            {
                tracing::debug!(%failure, "cannot release a lock; retrying");
                sleep(pauses.next().unwrap_or(LAST_POLL)).await;
            }
        }
    }
}

fn unlock(request: LockRequest) -> LockRequest {
    LockRequest {
        kind: LockKind::Unlock,
        ..request
    }
}
