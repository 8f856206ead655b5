//! Publishes the dirty files that no `close` has: those that stay open, and those that were closed without masters.

use super::shared::Volume;
use crate::draft::{Changing, Draft, now_ns};
use forebay_client::Result;
use forebay_types::{Code, Ino};
use futures::{StreamExt as _, stream};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// Files that are committed at the same time.
pub(super) const PARALLEL: usize = 16;
const TICK: Duration = Duration::from_secs(1);
/// How long a file waits that a program has synced, and keeps open.
pub(super) const OPEN_REST: Duration = Duration::from_secs(15);

impl Volume {
    /// Never ends.
    pub(super) async fn publish_in_time(&self) {
        loop {
            let before_ns = now_ns() - OPEN_REST.as_nanos() as i64;
            let is_overdue =
                |draft: &Draft| draft.dirty_since_ns().is_some_and(|it| it <= before_ns);
            self.publish_dirty(|draft| draft.is_dirty_and_closed() || is_overdue(draft))
                .await;
            sleep(TICK).await;
            self.context.recent.expire();
            for draft in self.drafts.all().iter().filter(|draft| draft.has_twin()) {
                draft.update(Changing::expire_twin).await;
            }
        }
    }

    /// To be called before a change that the under store must not get before the files that were closed earlier.
    pub(super) async fn publish_closed(&self, except: Option<&Draft>) {
        let is_other = |draft: &Draft| except.is_none_or(|it| it.id != draft.id);
        self.publish_dirty(|draft| draft.is_dirty_and_closed() && is_other(draft))
            .await;
    }

    /// Tries each of the chosen dirty files once. Markers follow their data.
    pub(super) async fn publish_dirty(&self, is_chosen: impl Fn(&Draft) -> bool) {
        let mut dirty = self.drafts.all();
        dirty.retain(|draft| draft.is_dirty() && is_chosen(draft));
        let (markers, data): (Vec<_>, Vec<_>) =
            dirty.into_iter().partition(|it| it.attr().size == 0);
        for files in [data, markers] {
            let publish = |draft| Box::pin(async move { self.try_publish(&draft).await });
            let results = stream::iter(files).map(publish).buffer_unordered(PARALLEL);
            if results.collect::<Vec<_>>().await.contains(&false) {
                return;
            }
        }
    }

    /// Returns whether it has succeeded. Does not wait for the end of an outage of the masters.
    pub(super) async fn try_publish(&self, draft: &Arc<Draft>) -> bool {
        let volume = self.clone();
        let draft = draft.clone();
        if self.namespace().is_in_outage() {
            return false;
        }
        let published = tokio::spawn(async move {
            let published = draft.change(|it| volume.publish(it)).await;
            published.inspect_err(|error| {
                tracing::debug!(%error, "cannot publish a dirty file; retrying");
            })
        });
        tokio::select! {
            biased;
            published = published => matches!(published, Ok(Ok(()))),
            () = self.namespace().outage() => false,
        }
    }

    /// Publishes a file that the under store has not taken, so that the leader repeats its upload. `false`: no worker holds it.
    pub(super) async fn leave_to_outbox(&self, draft: Changing<'_>) -> bool {
        let is_held = draft.leave_to_outbox().await;
        if is_held {
            self.try_publish(&draft).await;
        }
        is_held
    }

    async fn publish(&self, draft: Changing<'_>) -> Result<()> {
        let place = draft.place();
        let published = if draft.is_dirty_and_closed() && draft.is_safe() {
            draft.persist().await
        } else {
            draft.persist_dirty().await
        };
        // If another program has put something else under the name, both versions are published by now.
        if let Err(error) = published
            && draft.is_changed()
            && draft.is_dirty()
        {
            let is_refused = match (error.code, &place) {
                // The under store may have denied it instead of the masters.
                (Code::PermissionDenied, Some((dir, _))) => {
                    let keys = self.vfs().keys_in(*dir).await;
                    keys.is_err_and(|error| !error.code.is_transient())
                }
                (code, _) => matches!(code, Code::NotFound | Code::ReadOnly),
            };
            self.namespace().confirm_loss(|| is_refused).await;
            // Its directory is gone, or its ticket has ended with the last pod. The worker stores it under its key.
            if !(is_refused && draft.place() == place && draft.writers() == 0 && draft.disown()) {
                return Err(error);
            }
        }
        if draft.writers() == 0 {
            draft.hand_over().await;
        }
        Ok(())
    }

    /// Commits a draft, and waits through a short outage.
    pub(super) async fn commit_now(&self, draft: &Arc<Draft>) -> Result<()> {
        let persist = || draft.change(Changing::persist);
        self.vfs().outlast(draft.within(), persist).await
    }

    /// Publishes all dirty files, also open ones, and waits until the under stores have what the tree has below a directory.
    pub async fn flush(&self, dir: Ino) -> Result<()> {
        self.publish_dirty(|_| true).await;
        self.namespace().flush(dir, None).await
    }
}
