//! What a volume needs for version 0.2, whose workers have no queue.

use super::shared::Volume;
use crate::draft::{Changing, Draft, compat::apply_queued, now_ns};
use forebay_client::Result;
use forebay_types::Code;
use std::{
    fs::File,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

/// How often such a worker is asked, because it has no backoff, and how long an open file waits then.
const INTERVAL: Duration = Duration::from_secs(1);
const OPEN_REST: Duration = Duration::from_secs(15);

/// Stands in for the queue of such a worker. Does nothing for others.
#[derive(Default)]
pub(super) struct MissingQueue(AtomicBool);

impl MissingQueue {
    /// Recognizes the worker by its answer about due files.
    pub(super) fn note<T>(&self, answer: &Result<T>) {
        self.0.store(
            matches!(answer, Err(error) if error.code == Code::Unsupported),
            Relaxed,
        );
    }

    pub(super) fn interval(&self) -> Option<Duration> {
        self.0.load(Relaxed).then_some(INTERVAL)
    }

    /// Whether a draft that is dirty since `since_ns` is due. Only the oldest can be a marker.
    pub(super) fn is_due(
        &self,
        draft: &Draft,
        since_ns: i64,
        is_oldest: bool,
        is_urgent: bool,
    ) -> bool {
        let rest = if draft.writers() > 0 {
            OPEN_REST
        } else {
            INTERVAL
        };
        self.0.load(Relaxed)
            && (is_urgent || !(0..rest.as_nanos() as i64).contains(&(now_ns() - since_ns)))
            && (is_oldest || draft.attr().size > 0)
    }

    /// Persists the data that precedes a marker.
    pub(super) async fn persist_before(
        &self,
        marker: &Draft,
        dirty: impl FnOnce() -> Vec<Arc<Draft>>,
    ) -> Result<()> {
        if self.0.load(Relaxed) && marker.is_changed() && marker.attr().size == 0 {
            for other in dirty() {
                if other.record().mount == marker.record().mount && other.attr().size > 0 {
                    other.change(Changing::persist_dirty).await?;
                }
            }
        }
        Ok(())
    }
}

impl Volume {
    /// Applies the writes that a FUSE host of version 0.2 has left in `queue` to the drafts that were resumed.
    pub async fn resume_writes(&self, queue: &File) -> Result<()> {
        apply_queued(queue, &self.drafts.all()).await
    }
}
