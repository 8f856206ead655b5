//! Dirty files that the kernel writes in passthrough. Their content cannot move to another file, so a snapshot takes its
//! place for an upload (decision 29). The content is *suspended*: no longer dirty, but ready to be kept by the next `fsync`.

use super::{from_cache, is_owned, table::Entry};
use crate::engine::Engine;
use forebay_cache::ContentId;
use forebay_client::Result;

impl Engine {
    /// Suspends the content that a kept snapshot was copied from.
    pub(super) async fn suspend_original(&self, snapshot: ContentId) {
        let originals = {
            let table = self.pending.lock();
            let snapshot = table.entries.get(&snapshot);
            table.select(|entry| {
                !entry.is_orphan && snapshot.is_some_and(|snapshot| snapshot.supersedes(entry))
            })
        };
        for original in originals {
            if let Err(error) = self.suspend(&original).await {
                tracing::warn!(%error, "cannot remove the record of a dirty file");
            }
        }
    }

    async fn suspend(&self, entry: &Entry) -> Result<()> {
        let Some(content) = self.open_pending(entry).await? else {
            return Ok(());
        };
        self.remove_replicas(entry).await;
        let (store, table, id) = (self.store.clone(), self.pending.clone(), entry.content);
        let suspended = self.disk.run(move || {
            let mut table = table.lock();
            table.entries.remove(&id);
            table.suspended.insert(id);
            drop(table);
            store.suspend_pending(&content)
        });
        suspended.await.map_err(|error| from_cache(&error))
    }

    /// Deletes the suspended contents that their owners have closed.
    pub(super) async fn remove_suspended(&self) {
        let suspended = self.pending.lock().suspended.clone();
        for id in suspended {
            let (store, table) = (self.store.clone(), self.pending.clone());
            let remove = move || match store.open_pending(id) {
                Ok(None) => drop(table.lock().suspended.remove(&id)),
                // In this order: the owner may have kept it again before it ended.
                Ok(Some(content)) if !is_owned(&content) && table.lock().suspended.remove(&id) => {
                    if let Err(error) = store.remove_pending(&content) {
                        tracing::warn!(%error, "cannot delete a closed file; the next start does");
                    }
                }
                _ => {}
            };
            self.disk.blocking(remove).await;
        }
    }
}
