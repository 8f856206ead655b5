//! Commits the dirty files of a volume when the worker's queue gives them their turn.

use crate::draft::{Changing, Context, Draft, DraftId, Drafts};
use forebay_client::{Due, OwnedFile, Result};
use forebay_types::{Code, ContentId, Ino};
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{Instant, sleep_until},
};

/// Files that are committed at the same time.
const PARALLEL: usize = 64;
/// How often the worker is asked while nothing happens.
const INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Queue {
    context: Arc<Context>,
    drafts: Arc<Drafts>,
    /// A draft has become dirty.
    pub(super) grown: Notify,
}

/// A dirty draft, what the worker knows it as, and since when.
type Waiting = (Arc<Draft>, ContentId, i64);

impl Queue {
    pub(super) fn new(context: Arc<Context>, drafts: Arc<Drafts>) -> Queue {
        Queue {
            context,
            drafts,
            grown: Notify::new(),
        }
    }

    pub(super) async fn run(self: &Arc<Self>) {
        loop {
            self.commit_all(false).await;
            self.grown.notified().await;
        }
    }

    pub(super) async fn flush(self: &Arc<Self>) {
        self.commit_all(true).await;
    }

    /// Oldest first.
    fn waiting(&self) -> Vec<Waiting> {
        let dirty = self.drafts.all().into_iter().filter_map(|draft| {
            let (id, since_ns) = draft.dirty_copy()?;
            Some((draft, id, since_ns))
        });
        let mut dirty: Vec<_> = dirty.collect();
        dirty.sort_by_key(|(.., since_ns)| *since_ns);
        dirty
    }

    /// Returns when no draft is dirty; with `is_last`, when each was tried once.
    async fn commit_all(self: &Arc<Self>, is_last: bool) {
        let (mut running, mut taken) = (JoinSet::new(), HashSet::new());
        let mut failures = HashMap::new();
        loop {
            let waiting = self.waiting();
            if waiting.is_empty() && running.is_empty() {
                return;
            }
            let ask = Due {
                files: Vec::new(),
                most: PARALLEL - running.len(),
                is_urgent: is_last,
            };
            let failed = std::mem::take(&mut failures);
            for draft in self.due(waiting, &taken, failed, ask).await {
                taken.insert(draft.id);
                let queue = self.clone();
                running.spawn(async move { (draft.id, queue.commit(&draft).await) });
            }
            if is_last && running.is_empty() {
                return;
            }
            // Each question names all dirty files, so several commits end between two.
            let ask_at = Instant::now() + INTERVAL;
            let enough = running.len() / 2;
            loop {
                let (id, committed) = tokio::select! {
                    Some(Ok(ended)) = running.join_next() => ended,
                    () = sleep_until(ask_at) => break,
                };
                if !is_last {
                    taken.remove(&id);
                }
                match committed {
                    Err(error) => drop(failures.insert(id, error.message)),
                    Ok(()) if running.len() <= enough && failures.is_empty() => break,
                    Ok(()) => {}
                }
            }
        }
    }

    /// Commits a draft as it was when it last became dirty.
    pub(super) async fn commit(&self, draft: &Arc<Draft>) -> Result<()> {
        let committed = draft.change(|it| commit(&self.context, it)).await;
        draft.is_stuck.store(committed.is_err(), Ordering::Relaxed);
        committed
    }

    /// Asks the worker which of the drafts are due that are not `taken`, and reports `failures`.
    async fn due(
        &self,
        mut waiting: Vec<Waiting>,
        taken: &HashSet<DraftId>,
        mut failures: HashMap<DraftId, String>,
        mut ask: Due,
    ) -> Vec<Arc<Draft>> {
        waiting.retain(|(draft, ..)| !taken.contains(&draft.id));
        let files = waiting.iter().take(Due::MOST_FILES);
        let files = files.map(|(draft, id, _)| OwnedFile {
            id: *id,
            is_open: draft.writers() > 0 || draft.is_live(),
            failure: failures.remove(&draft.id),
        });
        ask.files = files.collect();
        let due = async { self.context.worker()?.due(ask).await }.await;
        let due = due.unwrap_or_default();
        waiting.retain(|(_, id, _)| due.contains(id));
        waiting.into_iter().map(|(draft, ..)| draft).collect()
    }

    /// Commits a draft ahead of the queue, and waits through a short outage. If it is a marker, its data is uploaded first.
    pub(super) async fn commit_now(&self, draft: &Arc<Draft>) -> Result<()> {
        let persist = || draft.change(Changing::persist);
        self.context.vfs.outlast(draft.within(), persist).await
    }
}

/// Commits a dirty draft whose turn it is.
async fn commit(context: &Context, draft: Changing<'_>) -> Result<()> {
    let place = draft.place();
    if let Err(error) = draft.persist_dirty().await
        // If another program has put something else under the name, both versions are published by now.
        && draft.is_changed()
        && draft.is_dirty()
    {
        let is_hopeless = draft.is_uploaded() || matches!(error.code, Code::NotFound | Code::Stale);
        let refusal = refusal(context, &draft, is_hopeless && draft.writers() == 0).await;
        context
            .vfs
            .namespace()
            .confirm_loss(|| refusal.is_some())
            .await;
        match refusal {
            // The refusal may be about the directory that it has left.
            _ if draft.place() != place => return Err(error),
            // Its directory is gone, or its ticket has ended with the last pod. The worker stores it under its key.
            Some(Code::NotFound | Code::PermissionDenied) if draft.disown() => {}
            _ => return Err(error),
        }
    }
    if draft.writers() == 0 {
        draft.hand_over().await;
    }
    Ok(())
}

/// Why the masters no longer accept files in the directory of a draft, if so.
async fn refusal(context: &Context, draft: &Draft, is_likely: bool) -> Option<Code> {
    let record = draft.record();
    let (dir, name) = record.place.filter(|_| is_likely)?;
    match context.vfs.keys_in(dir).await {
        Ok((_, prefix)) => {
            let has_moved = [&prefix, name.as_bytes()].concat() != record.key;
            // The masters keep the keys of a directory that has left the tree. The root has no name to find.
            let found = context.vfs.namespace().resolve_inode(dir);
            let is_gone =
                dir != Ino::ROOT && found.await.is_err_and(|error| error.code == Code::NotFound);
            (has_moved || is_gone).then_some(Code::NotFound)
        }
        Err(error) => Some(error.code),
    }
}
