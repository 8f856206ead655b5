//! How far the `Watch` stream has reported the journal.

use forebay_types::Ino;
use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

/// How long a caller waits for the stream. A longer delay suggests a master that no longer leads.
const PATIENCE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Progress {
    /// The index up to which the cache and the receivers have all changes. `None` while the stream is broken.
    reported: watch::Sender<Option<u64>>,
    /// Lower inodes may have been lost with the state of the masters.
    lost_below: AtomicU64,
    /// Somebody waits for the broken stream.
    awaited: Notify,
}

impl Progress {
    pub(super) fn new() -> Progress {
        Progress {
            reported: watch::Sender::new(Some(0)),
            lost_below: AtomicU64::new(0),
            awaited: Notify::new(),
        }
    }

    pub(super) fn note_loss(&self, below: Ino) {
        self.lost_below.fetch_max(below.0, Ordering::AcqRel);
    }

    pub(super) fn lost_below(&self) -> Ino {
        Ino(self.lost_below.load(Ordering::Acquire))
    }

    pub(super) fn reported(&self) -> u64 {
        self.reported.borrow().unwrap_or(0)
    }

    pub(super) fn is_broken(&self) -> bool {
        self.reported.borrow().is_none()
    }

    /// Gives a broken stream the time that it needs to reach masters which answer.
    pub(super) async fn resumed(&self) {
        const RECONNECTION: Duration = Duration::from_secs(3);
        self.resumes_within(RECONNECTION).await;
    }

    /// Returns whether the stream is open by then.
    pub(super) async fn resumes_within(&self, time: Duration) -> bool {
        if !self.is_broken() {
            return true;
        }
        self.awaited.notify_one();
        let mut reported = self.reported.subscribe();
        timeout(time, reported.wait_for(Option::is_some))
            .await
            .is_ok()
    }

    /// Pauses before an attempt to open the stream, unless somebody waits for it.
    pub(super) async fn pause(&self, time: Duration) {
        let _ = timeout(time, self.awaited.notified()).await;
    }

    /// A new stream starts. The index may fall, because the cluster may have been restored from a backup.
    pub(super) fn restart(&self) {
        self.reported.send_replace(Some(0));
    }

    /// All changes up to `index` were applied and passed on. 0 says nothing.
    pub(super) fn advance(&self, index: u64) {
        if index > 0 {
            self.reported.send_replace(Some(index));
        }
    }

    /// The stream has ended. Returns how far it got.
    pub(super) fn stop(&self) -> Option<u64> {
        self.reported.send_replace(None)
    }

    /// Waits for the changes up to `index`. Returns `false` if the stream is broken or slow.
    pub(super) async fn reaches(&self, index: u64) -> bool {
        let mut reported = self.reported.subscribe();
        let settled = reported.wait_for(|reported| reported.is_none_or(|at| at >= index));
        matches!(timeout(PATIENCE, settled).await, Ok(Ok(at)) if at.is_some())
    }
}
