//! Whether any master can be reached, as the `Watch` stream finds out.

use parking_lot::Mutex;
use std::time::{Duration, Instant};
use tokio::{
    sync::{Notify, watch},
    time::sleep,
};

/// Masters count as unreachable when attempts still fail this long after the stream broke: electing another
/// leader takes less.
const GRACE: Duration = Duration::from_millis(1500);

/// From then on, nodes no longer wait to see each other's changes. An election or an overload takes less.
const OUTAGE: Duration = Duration::from_secs(10);

/// A caller that waits this long for an answer has the stream checked.
const PATIENCE: Duration = Duration::from_millis(300);

/// Whether any master can be reached.
#[derive(Debug, Default)]
pub(super) struct Reachability {
    lost: watch::Sender<bool>,
    broken: Mutex<Option<Instant>>,
    suspected: Notify,
}

impl Reachability {
    /// The stream broke.
    pub(super) fn broke(&self) {
        *self.broken.lock() = Some(Instant::now());
    }

    /// An attempt to open the stream failed. Returns whether masters count as unreachable by now, and
    /// did not before.
    pub(super) fn failed(&self) -> bool {
        let broken = *self.broken.lock();
        let lost = broken.is_some_and(|at| at.elapsed() >= GRACE);
        lost && !self.lost.send_replace(true)
    }

    /// The stream is open. Returns whether masters counted as unreachable.
    pub(super) fn opened(&self) -> bool {
        *self.broken.lock() = None;
        self.lost.send_replace(false)
    }

    /// Whether masters count as unreachable.
    pub(super) fn is_lost(&self) -> bool {
        *self.lost.borrow()
    }

    /// Resolves when masters count as unreachable. Waiting for it has the stream checked.
    pub(super) async fn lost(&self) {
        if self.is_lost() {
            return;
        }
        sleep(PATIENCE).await;
        self.suspect();
        self.changed(false).await;
    }

    /// Whether masters have been unreachable for [`OUTAGE`].
    pub(super) fn is_outage(&self) -> bool {
        self.is_lost() && self.broken.lock().is_some_and(|at| at.elapsed() >= OUTAGE)
    }

    /// Resolves when [`Reachability::is_outage`]. Waiting for it has the stream checked.
    pub(super) async fn outage(&self) {
        while !self.is_outage() {
            self.lost().await;
            sleep(PATIENCE).await;
        }
    }

    /// Resolves when [`Reachability::is_lost`] differs from `before`.
    pub(super) async fn changed(&self, before: bool) {
        let mut lost = self.lost.subscribe();
        // The sender is ours: waiting cannot fail.
        let _ = lost.wait_for(|lost| *lost != before).await;
    }

    /// Has the stream checked.
    pub(super) fn suspect(&self) {
        self.suspected.notify_one();
    }

    /// Resolves when a caller waits for an answer longer than usual.
    pub(super) async fn suspected(&self) {
        self.suspected.notified().await;
    }
}
