//! Gives a locked file back to the masters: when another node asks for it, or no program has locked it for a while.

use super::{new_directories::probe, shared::Volume};
use crate::draft::{DraftId, FileLocks, HeldFile, nameless};
use forebay_client::Result;
use forebay_types::{Ino, Lock, LockFamily, LockKind, LockedFile};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

/// Between two looks for idle files, unless the leader is being asked.
const TICK: Duration = Duration::from_secs(1);

impl Volume {
    /// Never ends.
    pub(super) async fn hand_over_in_time(&self) {
        let Ok(held) = self.held() else {
            return;
        };
        let mut tasks = JoinSet::new();
        loop {
            let mut asked = Vec::new();
            if held.is_empty() {
                held.taking.notified().await;
            } else if held.matching(FileLocks::may_be_asked_for).is_empty() {
                let _ = timeout(TICK, held.taking.notified()).await;
            } else {
                match held.session.await_asked().await {
                    Ok(locks) => asked = locks,
                    Err(error) => {
                        tracing::debug!(%error, "cannot learn which locks other nodes want");
                        sleep(TICK).await;
                    }
                }
            }
            let now = Instant::now();
            let is_due = move |it: &FileLocks, asked: &[Lock]| {
                let is_it = |lock: &Lock| lock.family == it.family && lock.file.is_same(&it.file);
                let must_stay = it.guards_memory() && it.is_locked();
                let is_wanted = it.may_be_taken && it.is_idle(now) || asked.iter().any(is_it);
                it.may_be_asked_for() && !must_stay && is_wanted
            };
            let asked = Arc::new(asked);
            for file in held.matching(|it| !it.is_leaving && is_due(it, &asked)) {
                let volume = self.clone();
                let asked = asked.clone();
                file.state().is_leaving = true;
                tasks.spawn(async move {
                    let _turn = file.turn.lock().await;
                    let is_due = is_due(&file.state(), &asked);
                    if is_due && let Err(error) = volume.hand_over(&file).await {
                        tracing::debug!(%error, "cannot hand a locked file over; retrying");
                    }
                    file.state().is_leaving = false;
                });
            }
            while tasks.try_join_next().is_some() {}
            held.forget_idle(now);
        }
    }

    /// Publishes what was written, and replaces the lock of the node with those of its programs. Can be repeated. The
    /// caller has the turn of the file.
    pub(super) async fn hand_over(&self, file: &HeldFile) -> Result<()> {
        let session = &self.held()?.session;
        let is_new = self.drafts_of(file).iter().any(|it| it.ino() == Ino(0));
        let (known, family, serial, writers, is_owed) = {
            let state = file.state();
            let holders = state.locks.0.iter().map(|lock| lock.pid);
            let writers = state.writers.iter().copied().chain(holders).collect();
            // A database has files beside it that the other node must not create again.
            let may_be_database = state.family == LockFamily::Posix;
            let is_owed =
                !state.writers.is_empty() || state.covered.is_some() && (is_new || may_be_database);
            (
                state.file.clone(),
                state.family,
                state.last.1,
                writers,
                is_owed,
            )
        };
        let at_name = self.shown_at(known.dir, &known.name);
        let has_created = is_new && at_name.is_some_and(|it| it.serial() == serial);
        if is_owed {
            self.publish_locked(file, writers).await?;
            file.state().writers.clear();
        }
        self.namespace().catch_up().await?;
        // A new file takes the number of an empty one that it replaces.
        let draft = self.drafts.get(file.state().last.0);
        let serial = draft.map_or(serial, |it| it.serial());
        let present = self.as_others_see(known, serial, has_created).await?;
        self.rename_locks(file, present.clone());
        file.state().share(Instant::now());
        let (locks, epoch) = {
            let state = file.state();
            (state.locks.0.clone(), state.epoch)
        };
        for lock in locks {
            if epoch == Some(session.epoch()) && session.set_lock(lock).await?.is_some() {
                file.state().epoch = None;
            }
        }
        let unlock = Lock::of_node(present, family, LockKind::Unlock);
        session.set_lock(unlock).await?;
        file.state().may_be_taken = false;
        Ok(())
    }

    /// Like [`Volume::unless_renamed`], but another file that the masters have under the name counts before a draft.
    /// `has_created`: other nodes could not see this file, so one that they have created meanwhile is meant to be the same.
    async fn as_others_see(
        &self,
        file: LockedFile,
        serial: Ino,
        has_created: bool,
    ) -> Result<LockedFile> {
        let found = match self.vfs().lookup(file.dir, &file.name).await {
            Err(error) if error.code.is_transient() => return Err(error),
            found => found.ok().and_then(|it| it.value),
        };
        match found.filter(|it| !it.may_continue(serial)) {
            Some(other) if has_created || other.serial == file.serial => Ok(LockedFile {
                serial: other.serial,
                ..file
            }),
            Some(_) => Ok(nameless(file.dir, file.serial)),
            None => self.unless_renamed(file, serial).await,
        }
    }

    /// Returns `file` with the `serial` that it has now, or without its name if that no longer leads to it.
    pub(super) async fn unless_renamed(&self, file: LockedFile, serial: Ino) -> Result<LockedFile> {
        let found = match self.lookup(file.dir, &file.name).await {
            Err(error) if error.code.is_transient() => return Err(error),
            found => found.ok().and_then(|it| it.value),
        };
        Ok(match found {
            Some(found) if found.attr.may_continue(serial) => LockedFile { serial, ..file },
            _ => nameless(file.dir, file.serial),
        })
    }

    /// Continues with the locks and claims of a predecessor, whose drafts were resumed. `granted`: what it has written down.
    pub async fn resume_locks(&self, granted: Vec<Lock>) -> Result<()> {
        let held = self.held()?;
        let left = held.session.resume().await?;
        let file_of = |lock: &Lock| {
            let draft = self.drafts.at(lock.file.dir, &lock.file.name);
            let id = draft.map_or(DraftId(lock.file.serial.0), |draft| draft.id);
            held.add(id, lock.file.clone(), lock.family)
        };
        for lock in granted {
            file_of(&lock).state().locks.0.insert(lock);
        }
        for lock in &left.locks {
            let file = file_of(lock);
            let mut state = file.state();
            state.epoch = Some(held.session.epoch());
            if lock.is_of_node() {
                let is_half_over = |it: &Lock| !it.is_of_node() && it.file.is_same(&lock.file);
                state.covered = (!left.locks.iter().any(is_half_over)).then_some(lock.kind);
                state.may_be_taken = true;
                // Any process may have written.
                state
                    .writers
                    .extend((lock.kind == LockKind::Exclusive).then_some(0));
                continue;
            }
            let mut locks = state.locks.clone();
            locks.set(lock);
            drop(state);
            self.replace_locks(&file, &locks);
        }
        for place in left.claims {
            if place.1 == probe() {
                self.claim_by_name(place.0).await?;
            } else if self.drafts.at(place.0, &place.1).is_none() {
                self.context.unclaim(&place).await;
            }
        }
        Ok(())
    }
}
