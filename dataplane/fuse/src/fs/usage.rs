//! What `df` shows of a mount.

use forebay_vfs::{Namespace, Usage};
use parking_lot::Mutex;
use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};
use tokio::time::timeout;
use tokio_util::task::{TaskTracker, task_tracker::TaskTrackerToken};

/// How long figures are shown without asking for new ones.
const FRESH: Duration = Duration::from_secs(10);
/// How long a program waits for new ones.
pub(super) const WAIT: Duration = Duration::from_secs(1);

/// The programs that wait for an answer, in all mounts of this process.
static WAITING: LazyLock<TaskTracker> = LazyLock::new(TaskTracker::new);

/// A program that waits until this is dropped.
pub(crate) fn waiting() -> TaskTrackerToken {
    WAITING.token()
}

/// Waits until nobody waits. The CSI driver asks whether mounts respond, and cannot end without the answer; a successor
/// of this process, which would answer, starts only when the driver's pod has ended.
pub(crate) async fn all_answered() {
    WAITING.close();
    // Longer than any of them waits.
    let _late = timeout(2 * WAIT, WAITING.wait()).await;
}

/// The last known usage of a mount.
#[derive(Debug, Default)]
pub(crate) struct LastUsage(Mutex<Option<(Instant, Usage)>>);

impl LastUsage {
    /// The usage below `path`: the last known one if the masters do not respond, else nothing.
    pub(crate) async fn get(&self, namespace: &Namespace, path: &str) -> Usage {
        let known = *self.0.lock();
        if let Some((since, usage)) = known
            && since.elapsed() < FRESH
        {
            return usage;
        }
        match timeout(WAIT, namespace.usage(path)).await {
            Ok(Ok(usage)) => {
                *self.0.lock() = Some((Instant::now(), usage));
                usage
            }
            _ => known.map_or_default(|(_, usage)| usage),
        }
    }
}
