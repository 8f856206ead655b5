//! Lists directories in steady use shortly before they are due, so that no reader waits for the store.

use super::{
    QUICKLY_LISTED, Sync,
    comparisons::PAGE,
    freshness::{early, tolerance},
};
use crate::{error::Result, single_flight::Join};
use forebay_types::{Ino, SyncPolicy};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};
use tokio::{sync::Semaphore, time::sleep};

/// Directories that wait for their time, and those that are being listed. Others are compared when they are due.
const MAX_PLANNED: usize = 32_768;
const AT_ONCE: usize = 32;
/// Listings after a proven use. A reader who shuffles many directories may leave one alone for minutes.
const ROUNDS: u8 = 3;
/// Fewer lookups in all planned directories during one round are a look at some files, not a job that reads on.
const LOOKUPS_OF_A_JOB: u64 = 64;
/// A shorter interval leaves no time for a listing.
const MIN_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Renewals {
    planned: Mutex<HashMap<Ino, Plan>>,
    /// Lookups in planned directories.
    lookups: AtomicU64,
    turns: Semaphore,
}

struct Plan {
    /// Listings that are left.
    rounds: u8,
    /// A name was looked up since the last one.
    is_used: bool,
}

impl Renewals {
    /// A client that visits a directory rarely never holds its listing, so only the leader sees that use.
    pub(super) fn count_lookup(&self, dir: Ino) {
        if let Some(plan) = self.planned.lock().get_mut(&dir) {
            plan.is_used = true;
            self.lookups.fetch_add(1, Relaxed);
        }
    }

    fn take_use(&self, dir: Ino) -> bool {
        self.planned
            .lock()
            .get_mut(&dir)
            .is_some_and(|plan| std::mem::take(&mut plan.is_used))
    }

    fn take_round(&self, dir: Ino) -> bool {
        self.planned
            .lock()
            .get_mut(&dir)
            .filter(|plan| plan.rounds > 0)
            .map(|plan| plan.rounds -= 1)
            .is_some()
    }
}

impl Default for Renewals {
    fn default() -> Renewals {
        Renewals {
            planned: Mutex::default(),
            lookups: AtomicU64::new(0),
            turns: Semaphore::new(AT_ONCE),
        }
    }
}

impl Sync {
    /// Has a directory and those above it listed once more, unless they are long. If its use `is_proven`, it may be long,
    /// and short ones are listed several times.
    pub fn keep_fresh(&self, dir: Ino, is_proven: bool) -> Result<()> {
        if !self.is_leader {
            return Ok(());
        }
        let above = self
            .context
            .meta
            .ancestors(dir)?
            .unwrap_or_default()
            .into_iter()
            .map(|(parent, _)| (parent, false));
        for (dir, may_be_long) in above.chain([(dir, is_proven)]) {
            if self.until_renewal(dir)?.is_none() {
                continue;
            }

            let (rounds, mut planned) = (
                if is_proven && self.has_few_pages(dir) {
                    ROUNDS
                } else {
                    1
                },
                self.renewals.planned.lock(),
            );
            if let Some(plan) = planned.get_mut(&dir) {
                plan.rounds = rounds.max(plan.rounds);
            } else if planned.len() < MAX_PLANNED {
                planned.insert(
                    dir,
                    Plan {
                        rounds,
                        is_used: false,
                    },
                );
                self.shutdown
                    .spawn(self.clone().run_renewals(dir, may_be_long));
            }
        }
        Ok(())
    }

    fn has_few_pages(&self, dir: Ino) -> bool {
        self.comparisons
            .large(dir)
            .is_none_or(|large| large.pages as usize * PAGE <= QUICKLY_LISTED)
    }

    async fn run_renewals(self, dir: Ino, may_be_long: bool) {
        let mut lookups_before = None;
        while let Ok(Some(pause)) = self.until_renewal(dir) {
            sleep(pause).await;
            // Lookups of the first round may belong to the only visit.
            let lookups = self.renewals.lookups.load(Relaxed);
            let is_job = lookups_before
                .replace(lookups)
                .is_some_and(|before| lookups - before >= LOOKUPS_OF_A_JOB);
            let is_proven = self.renewals.take_use(dir) && is_job && self.has_few_pages(dir);
            if is_proven && self.keep_fresh(dir, true).is_err() || !self.renewals.take_round(dir) {
                break;
            }
            if let Err(error) = Box::pin(self.renew(dir, may_be_long)).await {
                tracing::debug!(%dir, %error, "cannot list a directory ahead of time");
                break;
            }
        }
        self.renewals.planned.lock().remove(&dir);
    }

    /// `None`: it gets none.
    fn until_renewal(&self, dir: Ino) -> Result<Option<Duration>> {
        let state = self.context.dir_state(dir)?;
        let interval = self
            .policy(dir, &state)
            .filter(|policy| *policy != SyncPolicy::Never)
            .map(tolerance);
        let Some(interval) = interval.filter(|it| {
            *it >= MIN_INTERVAL
                && state.synced_ns.is_some()
                && self.context.events(&state).is_none()
                && self.known_failure(dir, &state).is_none()
        }) else {
            return Ok(None);
        };
        let early = early(
            interval,
            self.comparisons.large(dir).map_or(1, |large| large.pages),
            dir.0,
        );
        Ok(Some(
            self.freshness(dir, &state)?
                .lease()
                .unwrap_or_default()
                .saturating_sub(early),
        ))
    }

    async fn renew(&self, dir: Ino, may_be_long: bool) -> Result<()> {
        let _turn = self.renewals.turns.acquire().await;
        // It may have been listed meanwhile.
        if self
            .until_renewal(dir)?
            .is_some_and(|left| left < MIN_INTERVAL / 2)
            && (may_be_long || self.is_shorter(dir, QUICKLY_LISTED).await?)
        {
            self.listings
                .list(dir, Join::Any)
                .result_within(self.context.sync_timeout(&self.context.dir_state(dir)?))
                .await?;
        }
        Ok(())
    }
}
