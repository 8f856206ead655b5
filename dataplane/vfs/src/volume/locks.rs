//! The requests of programs for file locks (`docs/internals/writing.md`).
//!
//! The volume decides between its own programs. The first lock on a file takes it for this node, and further ones need
//! nothing of the masters until it is [handed over](super::hand_over).

use super::shared::Volume;
use crate::draft::{DraftId, Held, HeldFile, LOCAL, Step, guards_memory, lost_lock, nameless};
use backon::BackoffBuilder as _;
use forebay_client::{Error, Result, call::backoff};
use forebay_types::{
    Code, Conflict, Ino, Lock, LockFamily, LockKind, LockRange, LockSet, LockedFile,
};
use std::{
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// How long a request waits for another node to hand a file over, before that counts as a conflict.
const HAND_OVER: Duration = Duration::from_secs(5);
/// Most locks on one file. The masters must be able to take them.
const MOST_LOCKS: usize = 2_048;

/// An open file, which need not have a draft.
#[derive(Clone, Copy, Debug)]
pub struct Lockable {
    pub id: DraftId,
    pub serial: Ino,
    /// The version that it shows; 0 if that was never published.
    pub ino: Ino,
    /// Its locks do not count on other nodes.
    pub is_local: bool,
}

/// A request for a lock, or to release one.
#[derive(Clone, Copy, Debug)]
pub struct LockRequest {
    pub owner: u64,
    pub family: LockFamily,
    pub range: LockRange,
    pub kind: LockKind,
    /// The process that others see as the holder.
    pub pid: u32,
}

/// The answer to a [`LockRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locked {
    Granted(Outdated),
    Refused(Conflict),
}

/// What a front end has to forget before a program learns that it has a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outdated {
    Nothing,
    /// The names that other nodes have changed, and what it has read of the other files that the process writes.
    Names,
    /// Those, and what it has read of the file. That has this version now, to which a draft has moved on.
    Content(Ino),
}

impl LockRequest {
    fn on(self, file: LockedFile) -> Lock {
        Lock {
            owner: self.owner,
            family: self.family,
            file,
            range: self.range,
            kind: self.kind,
            pid: self.pid,
        }
    }
}

/// Asks the masters again while other nodes are about to give way.
async fn insist<F: Future<Output = Result<Option<Conflict>>>>(
    lock: &Lock,
    ask: impl Fn(Lock) -> F,
) -> Result<Option<Conflict>> {
    let deadline = Instant::now() + HAND_OVER;
    let pauses = backoff()
        .with_max_delay(HAND_OVER / 100)
        .without_max_times();
    for pause in pauses.build() {
        match ask(lock.clone()).await? {
            Some(held) if !held.is_yielding => return Ok(Some(held)),
            Some(_) if Instant::now() < deadline => sleep(pause).await,
            Some(_) if guards_memory(&lock.file, lock.family) => break,
            answer => return Ok(answer),
        }
    }
    let text = format!(
        "another node uses '{}' as shared memory: for SQLite on several nodes, use a rollback journal instead of WAL",
        lock.file.name
    );
    Err(Error::new(Code::CrossMount, text))
}

impl Volume {
    pub(super) fn held(&self) -> Result<&Held> {
        let none = || Error::new(Code::Internal, "the volume has no lock session");
        self.context.locks.as_ref().ok_or_else(none)
    }

    /// Whether any file is locked, or has just been.
    pub fn has_locks(&self) -> bool {
        self.held().is_ok_and(|held| !held.is_empty())
    }

    /// The locks of programs on a file.
    pub fn locks_on(&self, on: Lockable) -> Vec<Lock> {
        let files = self.held().into_iter();
        let files = files.flat_map(|held| held.matching(|it| it.is_of(on.id, on.serial)));
        files.flat_map(|it| it.state().locks.0.clone()).collect()
    }

    /// Resolves when a program changes its locks after this call.
    pub fn locks_changed(&self) -> Result<impl Future<Output = ()> + use<'_>> {
        Ok(self.held()?.changed.notified())
    }

    /// A file as the masters know it.
    async fn identify(&self, on: Lockable) -> Result<LockedFile> {
        let place = match self.drafts.get(on.id) {
            _ if on.is_local => None,
            Some(draft) => draft.place(),
            // Another node may have written a later version, which has the name now.
            None => match self.namespace().resolve_last_name(on.ino).await {
                Ok(found) => found.name.map(|name| (found.parent, name)),
                Err(error) if error.code.is_transient() => return Err(error),
                Err(_) => return Err(self.vfs().stale(on.ino)),
            },
        };
        let serial = on.serial;
        Ok(match place {
            Some((dir, name)) => {
                self.unless_renamed(LockedFile { dir, name, serial }, serial)
                    .await?
            }
            None => nameless(LOCAL, serial),
        })
    }

    async fn start_locking(&self, on: Lockable, family: LockFamily) -> Result<Arc<HeldFile>> {
        let held = self.held()?;
        let file = self.identify(on).await?;
        // The masters would take a file that has had the name for this one.
        for former in held.matching(|it| it.family == family && it.file.is_same(&file)) {
            let _turn = former.turn.lock().await;
            if !former.state().is_of(on.id, on.serial) {
                self.hand_over(&former).await?;
            }
        }
        Ok(held.add(on.id, file, family))
    }

    /// A lock that would prevent this one.
    pub async fn test_lock(&self, on: Lockable, request: LockRequest) -> Result<Option<Conflict>> {
        let held = self.held()?;
        let lock = if let Some(file) = held.find(on.id, on.serial, request.family) {
            let mut state = file.state();
            let lock = request.on(state.file.clone());
            match state.plan(&lock, held.session.epoch(), Instant::now()) {
                Step::Refuse(conflict) => return Ok(Some(conflict)),
                Step::Grant => return Ok(None),
                Step::Take | Step::Ask | Step::Lost => lock,
            }
        } else {
            request.on(self.identify(on).await?)
        };
        if lock.file.dir == LOCAL {
            return Ok(None);
        }
        match insist(&lock, |lock| held.session.test_lock(lock)).await {
            Err(error) if error.code == Code::Unsupported => Ok(None),
            tested => tested,
        }
    }

    /// Takes, changes or releases a lock, without waiting for other programs. It continues when the caller gives up.
    /// `CrossMount`: another node uses the file, and no lock can make that safe.
    pub async fn lock(&self, on: Lockable, request: LockRequest) -> Result<Locked> {
        let volume = self.clone();
        let mut locked = Box::pin(async move {
            // The requests of an owner take effect in their order, also one whose caller was killed.
            let _turn = volume.owners.take(request.owner).await;
            volume.lock_now(on, request).await
        });
        // Most requests wait for nothing.
        if let Poll::Ready(locked) = futures::poll!(&mut locked) {
            return locked;
        }
        let stopped = |_| Error::new(Code::Unavailable, "this process is stopping");
        tokio::spawn(locked).await.map_err(stopped)?
    }

    async fn lock_now(&self, on: Lockable, request: LockRequest) -> Result<Locked> {
        let held = self.held()?;
        let is_unlock = request.kind == LockKind::Unlock;
        let file = match held.find(on.id, on.serial, request.family) {
            Some(file) => file,
            None if is_unlock => return Ok(Locked::Granted(Outdated::Nothing)),
            None => Box::pin(self.start_locking(on, request.family)).await?,
        };
        let _turn = file.turn.lock().await;
        if !is_unlock && !file.state().is_local() && !held.session.is_valid() {
            Box::pin(held.session.renew()).await?;
        }
        let (lock, step) = {
            let mut state = file.state();
            if !is_unlock && state.locks.0.len() >= MOST_LOCKS {
                let text =
                    format!("a file can have at most {MOST_LOCKS} locks: release some first");
                return Err(Error::new(Code::QuotaExceeded, text));
            }
            state.last = (on.id, on.serial);
            let lock = request.on(state.file.clone());
            let step = state.plan(&lock, held.session.epoch(), Instant::now());
            (lock, step)
        };
        let locked = match step {
            Step::Refuse(conflict) => return Ok(Locked::Refused(conflict)),
            Step::Lost if !is_unlock => return Err(lost_lock()),
            Step::Lost => Box::pin(self.give_up_lost(&file, on, &lock)).await,
            Step::Grant if is_unlock || lock.file.dir == LOCAL => {
                Ok(Locked::Granted(Outdated::Nothing))
            }
            Step::Grant => self.follow_own(&file, on).await.map(Locked::Granted),
            Step::Take if held.may_take() => Box::pin(self.take(&file, on, &lock)).await,
            Step::Take | Step::Ask => Box::pin(self.ask(&file, on, &lock)).await,
        };
        let locked = match locked {
            Err(error) if error.code == Code::Unsupported => {
                // Its mount has local locks.
                self.rename_locks(&file, nameless(LOCAL, on.serial));
                file.state().may_be_taken = false;
                Locked::Granted(Outdated::Nothing)
            }
            locked => locked?,
        };
        if let Locked::Granted(_) = locked {
            self.record(&file, &lock);
        }
        Ok(locked)
    }

    /// Asks for a lock of the node that covers `lock`, or else for that itself.
    async fn take(&self, file: &HeldFile, on: Lockable, lock: &Lock) -> Result<Locked> {
        let held = self.held()?;
        // Of the nodes that create one name, only one may go on with its own file.
        let is_new = self.drafts.get(on.id).is_some_and(|it| it.ino() == Ino(0));
        let is_indivisible = guards_memory(&lock.file, lock.family);
        let kind = if is_new || is_indivisible {
            LockKind::Exclusive
        } else {
            lock.kind
        };
        let whole = Lock::of_node(lock.file.clone(), lock.family, kind);
        file.state().may_be_taken = true;
        held.taking.notify_one();
        let conflict = if is_indivisible {
            insist(&whole, |lock| held.session.set_lock(lock)).await?
        } else {
            held.session.set_lock(whole).await?
        };
        if conflict.is_some() {
            return self.ask(file, on, lock).await;
        }
        self.note_grant(file)?;
        let outdated = self.follow_others(file, on, lock.pid).await?;
        file.state().covered = Some(kind);
        Ok(Locked::Granted(outdated))
    }

    /// Has the masters decide on a request. What was written is published before an exclusive lock is given up.
    async fn ask(&self, file: &HeldFile, on: Lockable, lock: &Lock) -> Result<Locked> {
        let held = self.held()?;
        let is_unlock = lock.kind == LockKind::Unlock;
        if file.state().may_be_taken {
            self.hand_over(file).await?;
        }
        let lock = &Lock {
            file: file.state().file.clone(),
            ..lock.clone()
        };
        if file.state().gives_up_exclusive(lock) {
            self.publish_locked(file, [lock.pid].into()).await?;
        }
        let answer = insist(lock, |lock| held.session.set_lock(lock)).await;
        let granted = match answer {
            Ok(Some(conflict)) => {
                file.state().share(Instant::now());
                // The `close` of a file that was created here must not replace that of the holder.
                if self.drafts.get(on.id).is_some_and(|it| it.ino() == Ino(0)) {
                    self.follow_others(file, on, lock.pid).await?;
                }
                return Ok(Locked::Refused(conflict));
            }
            Err(error) if is_unlock || !error.code.is_transient() => return Err(error),
            Ok(None) if is_unlock => return Ok(Locked::Granted(Outdated::Nothing)),
            answer => answer.and_then(|_| self.note_grant(file)),
        };
        let outdated = async {
            granted?;
            self.follow_others(file, on, lock.pid).await
        }
        .await;
        if outdated.is_err() {
            // The masters may have it, so it must be released when the file is closed.
            self.record(file, lock);
        }
        outdated.map(Locked::Granted)
    }

    /// Fails if the session has expired since the file got its other locks.
    fn note_grant(&self, file: &HeldFile) -> Result<()> {
        let epoch = Some(self.held()?.session.epoch());
        let mut state = file.state();
        if state.is_locked() && state.epoch != epoch {
            return Err(lost_lock());
        }
        state.epoch = epoch;
        Ok(())
    }

    async fn give_up_lost(&self, file: &HeldFile, on: Lockable, unlock: &Lock) -> Result<Locked> {
        // The masters may have granted a part of it again.
        self.held()?.session.set_lock(unlock.clone()).await?;
        self.discard_locked(file, unlock.pid).await?;
        let ino = self.drafts.get(on.id).map_or(on.ino, |draft| draft.ino());
        Ok(Locked::Granted(Outdated::Content(ino)))
    }

    fn record(&self, file: &HeldFile, lock: &Lock) {
        let mut state = file.state();
        if state.covered.is_some()
            && state.gives_up_exclusive(lock)
            && !state.writers.contains(&lock.pid)
        {
            let mut writers = std::mem::take(&mut state.writers);
            // The front end has locks of its own.
            drop(state);
            writers.retain(|process| !self.context.written_by(*process).is_empty());
            writers.insert(lock.pid);
            state = file.state();
            state.writers = writers;
        }
        let mut locks = state.locks.clone();
        locks.set(&Lock {
            file: state.file.clone(),
            ..lock.clone()
        });
        drop(state);
        self.replace_locks(file, &locks);
    }

    pub(super) fn rename_locks(&self, file: &HeldFile, to: LockedFile) {
        let locks = file.state().locks_on(&to);
        file.state().file = to;
        self.replace_locks(file, &locks);
    }

    /// The caller has the turn of the file.
    pub(super) fn replace_locks(&self, file: &HeldFile, locks: &LockSet) {
        let before = std::mem::replace(&mut file.state().locks, locks.clone());
        if before == *locks {
            return;
        }
        if let Some(observer) = self.context.observer() {
            observer.locks_changed(&before, locks);
        }
        if let Ok(held) = self.held() {
            held.changed.notify_waiters();
        }
    }
}
