//! Lets the exclusive creates in a new directory share one claim.
//!
//! `tar` and Git create each file with `O_EXCL`, and the claim of its name costs a commit. So a volume may claim all free names
//! of a directory that it has just made. Other nodes wait until it gives that up, and claims its open files by name.

use super::shared::Volume;
use crate::draft::Changing;
use forebay_client::Result;
use forebay_types::{Code, Ino, Name};
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::{
    sync::OwnedMutexGuard,
    time::{Instant, sleep, sleep_until},
};

/// How long a directory counts as new, and so how long other nodes may have to wait.
const NEW_FOR: Duration = Duration::from_secs(1);
/// The pause after a failure to give a claim up.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// A single file is claimed by name, so that nodes with one file each never wait.
    Unused,
    Unclaimed,
    /// Since this moment, without a gap.
    Claimed(Instant),
    /// The masters have refused the claim, or not answered.
    Refused,
}

#[derive(Clone)]
struct NewDirectory {
    until: Instant,
    state: Arc<tokio::sync::Mutex<State>>,
}

/// The claim of a directory, which may have ended since.
pub(super) struct DirectoryClaim {
    new: NewDirectory,
    seen: State,
}

impl DirectoryClaim {
    /// It lasts while the result lives. `None`: it has ended.
    pub(super) async fn confirm(self) -> Option<OwnedMutexGuard<State>> {
        let state = self.new.state.lock_owned().await;
        (*state == self.seen && Instant::now() < self.new.until).then_some(state)
    }
}

#[derive(Default)]
pub(super) struct NewDirectories(Mutex<HashMap<Ino, NewDirectory>>);

impl NewDirectories {
    pub(super) fn add(&self, dir: Ino) {
        let now = Instant::now();
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(|_, it| now < it.until || Arc::strong_count(&it.state) > 1);
        }
        let new = NewDirectory {
            until: now + NEW_FOR,
            state: Arc::new(State::Unused.into()),
        };
        all.insert(dir, new);
    }

    fn get(&self, dir: Ino) -> Option<NewDirectory> {
        self.0.lock().get(&dir).cloned()
    }
}

/// The name that stands for a whole directory.
pub(super) fn probe() -> Name {
    Name::new(Name::PROBE).expect("it is a valid name")
}

impl Volume {
    /// Claims a new directory, if that pays. A name that is found free after this call needs no claim of its own, as long as
    /// [`DirectoryClaim::confirm`] succeeds.
    pub(super) async fn claim_directory(&self, dir: Ino) -> Option<DirectoryClaim> {
        let session = &self.held().ok()?.session;
        let new = self.new_directories.get(dir)?;
        let mut state = new.state.lock().await;
        if Instant::now() >= new.until {
            return None;
        }
        match *state {
            State::Unused => *state = State::Unclaimed,
            // A leader below feature level 5 would take it for the claim of one name.
            State::Unclaimed if session.hands_over() => {
                // First, because the masters may grant it although the caller gives up.
                *state = State::Refused;
                tokio::spawn(self.clone().share_in_time(dir, new.clone()));
                session.claim(dir, &probe()).await.ok()?;
                *state = State::Claimed(Instant::now());
            }
            State::Unclaimed | State::Claimed(_) | State::Refused => {}
        }
        let seen = *state;
        matches!(seen, State::Claimed(_)).then(|| DirectoryClaim {
            new: new.clone(),
            seen,
        })
    }

    /// To be called before an operation that needs a free name, because a claim keeps its own volume out, too.
    pub(super) async fn share_directory(&self, dir: Ino) -> Result<()> {
        let Some(new) = self.new_directories.get(dir) else {
            return Ok(());
        };
        let mut state = new.state.lock().await;
        if let State::Claimed(_) = *state {
            *state = State::Refused;
            self.claim_by_name(dir).await?;
            *state = State::Unclaimed;
        }
        Ok(())
    }

    async fn share_in_time(self, dir: Ino, new: NewDirectory) {
        sleep_until(new.until).await;
        let mut state = new.state.lock().await;
        while *state != State::Unclaimed && !self.context.is_detached() {
            match self.claim_by_name(dir).await {
                Ok(()) => *state = State::Unclaimed,
                Err(error) => {
                    tracing::debug!(%error, "cannot give up the claim of a directory; retrying");
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    /// Replaces the claim of a directory with those of its open files. Can be repeated. It takes no turn of a draft, because
    /// other nodes must not wait for the worker of this one.
    pub(super) async fn claim_by_name(&self, dir: Ino) -> Result<()> {
        let session = &self.held()?.session;
        for (name, draft) in self.drafts.written_in(dir) {
            if !draft.is_claimed() {
                continue;
            }
            draft.update(Changing::expect_late_claim).await;
            match session.claim(dir, &name).await {
                // It has been published meanwhile, or the directory was removed.
                Err(error) if matches!(error.code, Code::AlreadyExists | Code::NotFound) => {}
                Ok(()) if !draft.is_claimed() => session.unclaim(dir, &name).await?,
                claimed => claimed?,
            }
        }
        session.unclaim(dir, &probe()).await
    }
}
