//! Sends the listings that are planned for directories in steady use.

use super::{
    QUICKLY_LISTED, Sync,
    comparisons::PAGE,
    freshness::{early, tolerance},
};
use crate::{error::Result, single_flight::Join};
use forebay_ahead::directories::{Rule, renewals};
use forebay_types::{Ino, SyncPolicy};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::{sync::Semaphore, time::sleep};

/// Listings at a time.
const AT_ONCE: usize = 32;
/// A shorter interval leaves no time for a listing.
const MIN_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Renewals {
    pub(super) plans: Mutex<renewals::Renewals>,
    turns: Semaphore,
}

impl Default for Renewals {
    fn default() -> Renewals {
        Renewals {
            plans: Mutex::default(),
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
            let is_proven_and_short = is_proven && self.has_few_pages(dir);
            if self.renewals.plans.lock().plan(dir, is_proven_and_short) {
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
        let plans = &self.renewals.plans;
        while let Ok(Some(pause)) = self.until_renewal(dir) {
            sleep(pause).await;
            let is_used = plans.lock().take_use(dir);
            let is_proven = is_used && self.has_few_pages(dir);
            if is_proven && self.keep_fresh(dir, true).is_err() || !plans.lock().take_round(dir) {
                break;
            }
            if let Err(error) = Box::pin(self.renew(dir, may_be_long)).await {
                tracing::debug!(%dir, %error, "cannot list a directory ahead of time");
                break;
            }
        }
        plans.lock().end(dir);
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
            self.context.metrics.ahead.listed(dir, Rule::Renewals);
        }
        Ok(())
    }
}
