//! Lets the exclusive creates in a new directory share one claim.
//!
//! `tar` and Git create each file with `O_EXCL`, and the claim of its name costs a commit. So a volume may claim all free names
//! of a directory that it has just made. Other nodes wait until it gives that up, and claims its open files by name.

use super::shared::Volume;
use forebay_client::Result;
use forebay_types::{Ino, Name};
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
    Claimed,
    /// The masters have refused the claim, or not answered.
    Refused,
}

#[derive(Clone)]
struct NewDirectory {
    until: Instant,
    state: Arc<tokio::sync::Mutex<State>>,
}

#[derive(Default)]
pub(super) struct NewDirectories(Mutex<HashMap<Ino, NewDirectory>>);

impl NewDirectories {
    pub(super) fn add(&self, dir: Ino) {
        let now = Instant::now();
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(|_, it| now < it.until);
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
    /// No other node takes a free name of the directory while the result lives. `None`: the name needs a claim of its own.
    pub(super) async fn claim_directory(&self, dir: Ino) -> Option<OwnedMutexGuard<State>> {
        let session = &self.held().ok()?.session;
        let new = self.new_directories.get(dir)?;
        let mut state = new.state.clone().lock_owned().await;
        if Instant::now() >= new.until {
            return None;
        }
        match *state {
            State::Unused => *state = State::Unclaimed,
            // A leader below feature level 5 would take it for the claim of one name.
            State::Unclaimed if session.hands_over() => {
                // First, because the masters may grant it although the caller gives up.
                *state = State::Refused;
                tokio::spawn(self.clone().share_in_time(dir, new));
                session.claim(dir, &probe()).await.ok()?;
                *state = State::Claimed;
            }
            State::Unclaimed | State::Claimed | State::Refused => {}
        }
        Some(state).filter(|state| **state == State::Claimed)
    }

    /// To be called before an operation that needs a free name, because a claim keeps its own volume out, too.
    pub(super) async fn share_directory(&self, dir: Ino) -> Result<()> {
        let Some(new) = self.new_directories.get(dir) else {
            return Ok(());
        };
        let mut state = new.state.lock().await;
        if *state == State::Claimed {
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

    /// Replaces the claim of a directory with those of its open files. Can be repeated.
    pub(super) async fn claim_by_name(&self, dir: Ino) -> Result<()> {
        let session = &self.held()?.session;
        let mut drafts = self.drafts.written_in(dir);
        drafts.retain(|(_, draft)| draft.is_claimed());
        for (name, draft) in &drafts {
            // In its turn, because nothing would end a claim that follows the publication.
            let claim = draft.in_turn(|it| async move {
                if it.is_claimed() {
                    session.claim(dir, name).await?;
                }
                Result::Ok(())
            });
            match claim.await {
                // Another node has created the file without `O_EXCL`, or removed the directory.
                Err(error) if !error.code.is_transient() => {
                    tracing::debug!(%error, %name, "cannot claim the name of an open file");
                }
                claimed => claimed?,
            }
        }
        session.unclaim(dir, &probe()).await
    }
}
