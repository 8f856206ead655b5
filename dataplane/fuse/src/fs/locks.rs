//! Requests for locks. In a mount with local locks, the kernel keeps those of `fcntl` by itself.

use super::{
    failure::{Failure, Result},
    file_system::{Fs, Writing},
    open_drafts::id,
};
use crate::inodes::{Backing, is_mutable};
use backon::{BackoffBuilder as _, ExponentialBuilder};
use forebay_client::call::backoff;
use forebay_types::{Code, Conflict, Ino, Lock, LockFamily, LockKind, LockRange};
use forebay_vfs::{LockRequest, Lockable, Locked, Observer as _, Outdated};
use std::{future::pending, pin::pin, sync::atomic::Ordering::Relaxed, time::Duration};
use tokio::time::{Instant, sleep};

/// How often a program that waits for the lock of another node asks for it: at first …
const FIRST_POLL: Duration = Duration::from_millis(5);
/// … and after a while.
const LAST_POLL: Duration = Duration::from_millis(200);
/// How long a non-blocking `flock` waits anyway, because the kernel reports a `close` only after it has returned …
const GRACE: Duration = Duration::from_millis(20);
/// … and another node then has to tell the masters.
const REMOTE_GRACE: Duration = Duration::from_millis(250);

/// How often a mount with local locks asks whether it is still meant to have them.
const RECHECK: Duration = Duration::from_secs(5);

/// A request for a lock through an open file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LockCall {
    pub(crate) node: Ino,
    pub(crate) handle: u64,
    pub(crate) request: LockRequest,
}

/// An owner that has taken a lock of `fcntl` through an open file.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Locker {
    handle: u64,
    node: Ino,
    owner: u64,
}

/// `EAGAIN` would mean that another program has the lock.
fn failed(error: forebay_client::Error) -> Failure {
    let errno = match error.code {
        Code::NoSpace | Code::QuotaExceeded | Code::TooLarge | Code::CrossMount => libc::ENOLCK,
        Code::Stale => libc::ESTALE,
        _ => libc::EIO,
    };
    Failure::new(errno, error.message)
}

fn unlock(owner: u64, family: LockFamily, pid: u32) -> LockRequest {
    LockRequest {
        owner,
        family,
        range: LockRange::WHOLE,
        kind: LockKind::Unlock,
        pid,
    }
}

impl<B: Backing> Fs<B> {
    fn locking(&self) -> Result<&Writing> {
        let none = || Failure::new(libc::ENOSYS, "the kernel keeps the locks");
        self.writing.as_ref().ok_or_else(none)
    }

    /// Whether other mounts take locks that this one does not see. The kernel decides at mounting who keeps them.
    pub(crate) fn misses_cluster_locks(&self) -> bool {
        self.locking()
            .is_ok_and(|it| it.misses_cluster_locks.load(Relaxed))
    }

    pub(super) async fn watch_local_locks(&self) {
        while let Some(writing) = self.writing.as_ref().filter(|it| !it.has_cluster_locks) {
            sleep(RECHECK).await;
            if let Ok([are_enabled, _]) = self.sharing().await {
                writing.misses_cluster_locks.store(are_enabled, Relaxed);
            }
        }
    }

    /// Takes, changes or releases a lock. Fails with `EWOULDBLOCK` unless the caller `waits`, until that resolves. Returns
    /// the nodes whose content the kernel has to forget, if it has to catch up at all.
    pub(crate) async fn lock(
        &self,
        call: LockCall,
        waits: Option<impl Future<Output = ()>>,
    ) -> Result<Option<Vec<Ino>>> {
        let own = match self.await_lock(call, waits).await? {
            Outdated::Nothing => return Ok(None),
            Outdated::Names => None,
            Outdated::Content(_) => Some(call.node),
        };
        let written = self.drafts.written_by(call.request.pid).into_iter();
        let others = written.map(|id| Ino(id.0)).filter(|it| *it != call.node);
        Ok(Some(others.chain(own).collect()))
    }

    async fn await_lock(
        &self,
        call: LockCall,
        waits: Option<impl Future<Output = ()>>,
    ) -> Result<Outdated> {
        let writing = self.locking()?;
        let node = call.node;
        let request = call.request;
        let is_waiting = waits.is_some();
        let mut signal = pin!(async {
            match waits {
                Some(signal) => signal.await,
                None => pending().await,
            }
            Failure::new(libc::EINTR, "a signal has ended the wait for a lock")
        });
        let is_other_kind = |held: &Lock| {
            (held.owner, held.family) == (request.owner, request.family)
                && held.kind != request.kind
        };
        if request.family == LockFamily::Posix {
            let handle = call.handle;
            let owner = request.owner;
            writing.lockers.lock().insert(Locker {
                handle,
                node,
                owner,
            });
        } else if self.locks_on(node).await.iter().any(is_other_kind) {
            // As in Linux. Otherwise two programs that upgrade their locks would wait for each other.
            let unlock = unlock(request.owner, request.family, request.pid);
            let unlocked = self.set_lock(node, unlock).await?;
            if let (LockKind::Unlock, Locked::Granted(outdated)) = (request.kind, unlocked) {
                return Ok(outdated);
            }
        }
        let pauses = ExponentialBuilder::new()
            .with_min_delay(FIRST_POLL)
            .with_max_delay(LAST_POLL);
        let mut pauses = pauses.with_jitter().without_max_times().build();
        let started = Instant::now();
        loop {
            let changed = self.volume().locks_changed()?;
            let conflict = match self.set_lock(node, request).await? {
                Locked::Granted(outdated) => return Ok(outdated),
                Locked::Refused(conflict) => conflict,
            };
            let grace = if conflict.is_local {
                GRACE
            } else {
                REMOTE_GRACE
            };
            let may_end = request.family == LockFamily::Flock && started.elapsed() < grace;
            if !is_waiting && !may_end {
                let text = "another program has locked the file";
                return Err(Failure::new(libc::EWOULDBLOCK, text));
            }
            let pause = pauses.next().unwrap_or(LAST_POLL);
            // Only between two requests, so that a program that is interrupted does not have the lock.
            tokio::select! {
                () = changed, if conflict.is_local => {}
                () = sleep(pause) => {}
                interrupted = &mut signal => return Err(interrupted),
            }
        }
    }

    async fn set_lock(&self, node: Ino, request: LockRequest) -> Result<Locked> {
        let on = self.lockable(node).await;
        let locked = self.volume().lock(on, request).await.map_err(failed)?;
        if on.is_local {
            return Ok(locked);
        }
        if let Locked::Granted(Outdated::Content(latest)) = locked {
            let writing = self.locking()?;
            if !is_mutable(node) && writing.is_for_readers {
                // The next open gets a node that follows.
                writing.serials.keep(on.serial, on.serial);
                let undo = LockRequest {
                    kind: LockKind::Unlock,
                    ..request
                };
                self.set_unlock(node, undo).await?;
                let text = "a file that is read in passthrough has changed: open it again";
                return Err(Failure::new(libc::ESTALE, text));
            }
            if !is_mutable(node) {
                // A snapshot reader keeps its version.
                return Ok(Locked::Granted(Outdated::Names));
            }
            Box::pin(self.follow(node, latest)).await?;
        }
        let serial = self.volume().draft_serial(id(node)).unwrap_or(on.serial);
        self.locking()?.serials.keep(on.serial, serial);
        Ok(locked)
    }

    /// Lets those who have a node open read another version.
    async fn follow(&self, node: Ino, latest: Ino) -> Result<()> {
        if self.drafts.reader(node).is_none() {
            match self.volume().follow(id(node), latest).await {
                Ok(_draft) => drop(self.drafts.attach(node)),
                // It was removed.
                Err(error) if error.code == Code::Stale => {}
                Err(error) => return Err(failed(error)),
            }
        }
        Ok(())
    }

    /// A lock that would prevent this one.
    pub(crate) async fn test_lock(&self, call: LockCall) -> Result<Option<Conflict>> {
        let on = self.lockable(call.node).await;
        let tested = self.volume().test_lock(on, call.request).await;
        tested.map_err(failed)
    }

    /// The serial number of a node, if that is known without the masters.
    pub(super) fn known_serial(&self, node: Ino) -> Option<Ino> {
        // For a replaced inode, the masters answer with the file that has its name now, which may be another one.
        let looked_up = || Some(self.writing.as_ref()?.lookups.get(&node)?.1);
        self.volume().draft_serial(id(node)).or_else(looked_up)
    }

    /// Whether programs of this mount use locks that count on all nodes for a file.
    pub(crate) fn is_used_with_locks(&self, node: Ino) -> bool {
        let serials = self.writing.as_ref().map(|writing| &writing.serials);
        serials.is_some_and(|it| {
            it.keeps_any()
                && self
                    .known_serial(node)
                    .is_some_and(|serial| it.kept(serial).is_some())
        })
    }

    async fn lockable(&self, node: Ino) -> Lockable {
        let serial = match self.known_serial(node) {
            Some(serial) => serial,
            None => Box::pin(self.getattr(node))
                .await
                .map_or(node, |it| it.value.serial),
        };
        Lockable {
            id: id(node),
            serial,
            ino: self.inode_of(node).unwrap_or(Ino(0)),
            is_local: !self.has_cluster_locks(),
        }
    }

    async fn locks_on(&self, node: Ino) -> Vec<Lock> {
        self.volume().locks_on(self.lockable(node).await)
    }

    /// Whether a `close` may have locks to release.
    pub(crate) fn has_locks(&self) -> bool {
        self.volume().has_locks()
    }

    /// Releases the locks of `fcntl` that a process has on a file, because it closes a descriptor of it.
    pub(crate) async fn unlock_at_close(
        &self,
        node: Ino,
        owner: u64,
        process: impl FnOnce() -> u32,
    ) -> Result<()> {
        if self.has_locks() {
            self.set_unlock(node, unlock(owner, LockFamily::Posix, process()))
                .await?;
            // So that the last close of this open does not release what the process locks through another one.
            let is_other = |it: &Locker| (it.node, it.owner) != (node, owner);
            self.locking()?.lockers.lock().retain(is_other);
        }
        Ok(())
    }

    async fn set_unlock(&self, node: Ino, unlock: LockRequest) -> Result<()> {
        let on = self.lockable(node).await;
        self.volume()
            .lock(on, unlock)
            .await
            .map(drop)
            .map_err(failed)
    }

    /// Releases the locks that belong to an open that has ended. No program waits for this, so it is tried until the files
    /// are committed or the locks are lost.
    pub(crate) async fn unlock_at_release(&self, node: Ino, handle: u64, flock: Option<u64>) {
        let Ok(writing) = self.locking() else {
            return;
        };
        let own: Vec<_> = writing
            .lockers
            .lock()
            .extract_if(|it| it.handle == handle)
            .collect();
        if !self.has_locks() {
            return;
        }
        let own = own.iter().map(|it| unlock(it.owner, LockFamily::Posix, 0));
        let mut ending: Vec<_> = own
            .chain(flock.map(|it| unlock(it, LockFamily::Flock, 0)))
            .collect();
        // First: a lock that is taken later has an open that counts.
        let locks = self.locks_on(node).await;
        let is_last = self.drafts.opens(node) + self.inodes().opens(node) <= 1;
        for held in locks {
            let is_it = |it: &&mut LockRequest| (it.owner, it.family) == (held.owner, held.family);
            // A predecessor of this process has granted it.
            let is_inherited = || {
                !writing
                    .lockers
                    .lock()
                    .iter()
                    .any(|it| it.owner == held.owner)
            };
            if let Some(request) = ending.iter_mut().find(is_it) {
                request.pid = held.pid;
            } else if is_last && held.family == LockFamily::Posix && is_inherited() {
                ending.push(unlock(held.owner, held.family, held.pid));
            }
        }
        let mut pauses = backoff().without_max_times().build();
        for request in ending {
            while let Err(failure) = self.set_unlock(node, request).await {
                tracing::debug!(%failure, "cannot release a lock; retrying");
                sleep(pauses.next().unwrap_or(LAST_POLL)).await;
            }
        }
    }
}
