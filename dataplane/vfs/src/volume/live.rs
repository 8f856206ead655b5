//! Saves live files while programs keep them open (`docs/internals/writing.md`).

use super::{
    publishing::{OPEN_REST, PARALLEL},
    shared::Volume,
};
use futures::{StreamExt as _, stream};
use std::{collections::HashMap, time::Duration};
use tokio::time::{Instant, sleep};

const TICK: Duration = Duration::from_secs(1);

impl Volume {
    /// Makes them dirty. Those that the worker does not take are committed from here. Never ends.
    pub(super) async fn save_live(&self) {
        let mut refused = HashMap::new();
        loop {
            sleep(TICK).await;
            let mut behind = self.drafts.written();
            behind.retain(|draft| draft.is_live_and_behind() && draft.writers() > 0);
            let saves = stream::iter(behind).map(|draft| {
                let since: Option<Instant> = refused.get(&draft.id).copied();
                async move {
                    match since {
                        None => self.make_dirty(&draft).await,
                        Some(since) if since.elapsed() < OPEN_REST => {}
                        Some(_) => {
                            let committed = async {
                                draft.check_locks()?;
                                self.commit_now(&draft).await
                            };
                            if let Err(error) = committed.await {
                                tracing::warn!(%error, "cannot upload a live file");
                            }
                            return None;
                        }
                    }
                    draft
                        .is_live_and_behind()
                        .then(|| (draft.id, since.unwrap_or_else(Instant::now)))
                }
            });
            let left: Vec<_> = saves.buffer_unordered(PARALLEL).boxed().collect().await;
            refused = left.into_iter().flatten().collect();
        }
    }
}
