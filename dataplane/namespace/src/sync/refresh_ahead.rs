//! Sends the recursive listings that are planned for directories that are due.

use super::{context::Context, freshness::tolerance, listings::Listings};
use forebay_ahead::directories::refresh::Demand;
use forebay_meta::DirState;
use forebay_service::Shutdown;
use forebay_types::{Ino, MountId};
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};
use tokio::time::Instant;

#[derive(Clone)]
pub(super) struct RefreshAhead {
    context: Context,
    listings: Listings,
    demands: Arc<Mutex<HashMap<MountId, Demand>>>,
    shutdown: Shutdown,
}

impl RefreshAhead {
    pub(super) fn new(context: Context, listings: Listings, shutdown: &Shutdown) -> RefreshAhead {
        RefreshAhead {
            context,
            listings,
            demands: Arc::default(),
            shutdown: shutdown.clone(),
        }
    }

    /// A client is about to wait for a directory that is due, and that may fill a page by itself. Returns whether it is one of many.
    pub(super) fn waited(&self, dir: Ino, state: &DirState, is_large: bool) -> bool {
        let interval = self.context.mounts.policy(state.mount).map(tolerance);
        let Some((mount, interval)) = state.mount.zip(interval.filter(|i| !i.is_zero())) else {
            return false;
        };
        {
            let mut demands = self.demands.lock();
            let now = Instant::now().into_std();
            demands.retain(|_, demand| !demand.is_over(now));
            let demand = demands.entry(mount).or_insert_with(|| Demand::new(now));
            if is_large {
                demand.count(dir, now);
                return demand.is_recognized();
            }
            if !demand.waited(dir, now) {
                return demand.is_recognized();
            }
        }
        let listings = self.listings.clone();
        let demands = self.demands.clone();
        self.shutdown.spawn(async move {
            // Those that are nearly due would cost another page soon.
            let covered = listings.refresh_from(dir, interval / 2).await;
            let covered = covered.inspect_err(
                |error| tracing::debug!(%dir, %error, "cannot compare directories ahead of a client"),
            );
            if let Some(demand) = demands.lock().get_mut(&mount) {
                demand.answered(covered.unwrap_or(0));
            }
        });
        true
    }
}
