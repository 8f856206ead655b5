//! Small dirty files that are uploaded at the same time are published together: in one message, with one sync of the journal.

use std::time::Duration;
use tokio::{sync::watch, time::timeout};

/// How long an uploaded file waits for the others.
const PATIENCE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Batches(watch::Sender<Batch>);

#[derive(Default)]
struct Batch {
    number: u64,
    /// Uploads that are under way, and that no batch has left behind.
    uploads: usize,
}

/// An upload that is under way.
pub(super) struct Member<'a> {
    batches: &'a Batches,
    number: u64,
}

impl Batches {
    pub(super) fn join(&self) -> Member<'_> {
        let mut number = 0;
        self.0.send_if_modified(|batch| {
            batch.uploads += 1;
            number = batch.number;
            false
        });
        Member {
            batches: self,
            number,
        }
    }

    /// Applies a change to a batch unless it has ended. It ends without uploads.
    fn change(&self, number: u64, uploads: impl FnOnce(usize) -> usize) {
        self.0.send_if_modified(|batch| {
            if batch.number != number {
                return false;
            }
            batch.uploads = uploads(batch.uploads);
            batch.number += u64::from(batch.uploads == 0);
            batch.number != number
        });
    }
}

impl Member<'_> {
    /// Ends the upload, and waits for the end of the present batch. A lone file does not wait.
    pub(super) async fn uploaded(self) {
        let (batches, mut batch) = (self.batches, self.batches.0.subscribe());
        let number = batch.borrow().number;
        drop(self);
        if timeout(PATIENCE, batch.wait_for(|batch| batch.number != number))
            .await
            .is_err()
        {
            batches.change(number, |_| 0);
        }
    }
}

impl Drop for Member<'_> {
    fn drop(&mut self) {
        self.batches.change(self.number, |uploads| uploads - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn files_wait_for_each_other_and_only_once_for_one_that_hangs() {
        let batches = Batches::default();
        let [first, second, failed] = [(); 3].map(|()| batches.join());
        let mut first = Box::pin(first.uploaded());
        drop(failed);
        assert!((&mut first).now_or_never().is_none());
        assert!(second.uploaded().now_or_never().is_some());
        assert!(first.now_or_never().is_some());

        let hanging = batches.join();
        batches.join().uploaded().await;
        assert!(batches.join().uploaded().now_or_never().is_some());
        hanging.uploaded().await;
    }
}
