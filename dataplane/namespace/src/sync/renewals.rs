//! Lists directories in steady use shortly before they are due, so that no reader waits for the store (decision 70).

use super::{
    QUICKLY_LISTED, Sync,
    comparisons::PAGE,
    freshness::{early, tolerance},
};
use crate::{error::Result, single_flight::Join};
use forebay_types::{Ino, SyncPolicy};
use parking_lot::Mutex;
use std::{collections::HashMap, time::Duration};
use tokio::{sync::Semaphore, time::sleep};

/// Directories that wait for their time, and those that are being listed. Others are compared when they are due.
const MAX_PLANNED: usize = 32_768;
const AT_ONCE: usize = 32;
/// Listings after a proven use. A reader who shuffles many directories may leave one alone for minutes.
const ROUNDS: u8 = 3;
/// A shorter interval leaves no time for a listing.
const MIN_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Renewals {
    /// With the number of listings that are left.
    planned: Mutex<HashMap<Ino, u8>>,
    turns: Semaphore,
}

impl Default for Renewals {
    fn default() -> Renewals {
        Renewals {
            planned: Mutex::default(),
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
            let is_short = self
                .comparisons
                .large(dir)
                .is_none_or(|large| large.pages as usize * PAGE <= QUICKLY_LISTED);
            let (rounds, mut planned) = (
                if is_proven && is_short { ROUNDS } else { 1 },
                self.renewals.planned.lock(),
            );
            if let Some(left) = planned.get_mut(&dir) {
                *left = rounds.max(*left);
            } else if planned.len() < MAX_PLANNED {
                planned.insert(dir, rounds);
                self.shutdown
                    .spawn(self.clone().run_renewals(dir, may_be_long));
            }
        }
        Ok(())
    }

    async fn run_renewals(self, dir: Ino, may_be_long: bool) {
        let take_round = || {
            self.renewals
                .planned
                .lock()
                .get_mut(&dir)
                .is_some_and(|left| std::mem::replace(left, left.saturating_sub(1)) > 0)
        };
        while let Ok(Some(pause)) = self.until_renewal(dir) {
            sleep(pause).await;
            if !take_round() {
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
