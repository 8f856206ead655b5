//! Reports the write leases of a volume, and answers their recalls. That needs no lock of the kernel.

use super::{holder::Asking, new_directories::probe, shared::Volume};
use crate::draft::{Draft, in_turns};
use forebay_client::{Result, call::after_renames};
use forebay_proto::v1::{HoldRequest, Recall, RecallState};
use forebay_types::{FileRef, Ino, Name};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::mpsc, time::sleep};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Answers to recalls that wait to be reported.
const ANSWERS: usize = 16;
/// The pause after a report has failed.
const RETRY: Duration = Duration::from_secs(1);

impl Volume {
    /// The key of a new file, with a lease on its directory. The caller must not have the turn of a draft.
    pub(super) async fn leased_key(&self, dir: Ino, name: &Name) -> Result<(FileRef, Asking<'_>)> {
        after_renames(|| async {
            let asking = self.holder.ask();
            Ok((
                self.namespace()
                    .try_new_file(dir, name, Some(asking.request()))
                    .await?,
                asking,
            ))
        })
        .await
    }

    /// Gets a lease on a directory, for a draft that comes from elsewhere. The caller must not have the turn of a
    /// draft.
    pub(super) async fn lease(&self, dir: Ino) -> Result<Asking<'_>> {
        Ok(self.leased_key(dir, &probe()).await?.1)
    }

    /// Never ends.
    pub(super) async fn hold_leases(&self) {
        let (answers, mut answered) = mpsc::channel::<RecallState>(ANSWERS);
        let (master, mut recalls) = (
            self.namespace().master(),
            BTreeMap::<u64, (RecallState, DropGuard)>::new(),
        );
        let mut is_idle = self.drafts.all().is_empty();
        loop {
            if is_idle && recalls.is_empty() {
                self.holder.asked.notified().await;
            }
            let ask = || {
                let (serial, is_asking, mut dirs) = self.holder.settled();
                dirs.extend(self.leased_drafts().into_iter().map(|(dir, _)| dir));
                is_idle = dirs.is_empty() && !is_asking;
                let report = HoldRequest {
                    holder: self.holder.id,
                    serial,
                    dirs: dirs.into_iter().map(|dir| dir.0).collect(),
                    recalls: recalls.values().map(|(state, _)| *state).collect(),
                };
                let mut metadata = master.metadata();
                async move { metadata.hold(report).await }
            };
            let response = tokio::select! {
                response = master.retrying("hold leases", ask) => response,
                Some(answer) = answered.recv() => {
                    recalls.entry(answer.id).and_modify(|(state, _)| *state = answer);
                    continue;
                }
            };
            let response = match response {
                Ok(response) => response.into_inner(),
                Err(error) => {
                    tracing::debug!(%error, "cannot report write leases");
                    recalls.clear();
                    sleep(RETRY).await;
                    continue;
                }
            };
            recalls.retain(|id, _| response.recalls.iter().any(|recall| recall.id == *id));
            for recall in response.recalls {
                recalls.entry(recall.id).or_insert_with(|| {
                    let state = RecallState {
                        id: recall.id,
                        ..RecallState::default()
                    };
                    let ended = CancellationToken::new();
                    tokio::spawn(self.clone().obey(recall, answers.clone(), ended.clone()));
                    (state, ended.drop_guard())
                });
            }
            if response.has_lapsed {
                tokio::spawn(self.clone().check_keys());
            }
        }
    }

    /// The drafts that may be uploaded, with their directories.
    fn leased_drafts(&self) -> Vec<(Ino, Arc<Draft>)> {
        let era = self.namespace().lost_below();
        let stored = self
            .drafts
            .written()
            .into_iter()
            .filter(|draft| !draft.is_scratch() && (era == Ino(0) || !draft.is_stray(era)));
        stored
            .filter_map(|draft| Some((draft.place()?.0, draft)))
            .collect()
    }

    async fn obey(
        self,
        recall: Recall,
        answers: mpsc::Sender<RecallState>,
        ended: CancellationToken,
    ) {
        let dirs: BTreeSet<_> = recall.dirs.into_iter().map(Ino).collect();
        self.holder.await_requests().await;
        let meant = self
            .leased_drafts()
            .into_iter()
            .filter(|(dir, _)| dirs.contains(dir));
        let drafts: Vec<_> = meant.map(|(_, draft)| draft).collect();
        let answer = RecallState {
            id: recall.id,
            is_answered: true,
            is_writing: drafts
                .iter()
                .any(|draft| draft.writers() > 0 || draft.is_dirty()),
        };
        // A rename of this volume may be waiting for this recall, so the turns that it has cannot be awaited.
        let is_free = |draft: &&Arc<Draft>| {
            !ended.is_cancelled() && !self.holder.keep_parked(draft.id, &ended)
        };
        let free = drafts.iter().filter(is_free).collect();
        let stand_still = in_turns(free, |turns| async move {
            // The volume may have ended.
            let _ = answers.send(answer).await;
            ended.cancelled().await;
            self.follow_moves(&turns).await;
        });
        stand_still.await;
    }

    /// Follows the renames that a leader has made without knowing of the leases.
    async fn check_keys(self) {
        self.namespace().confirm_loss(|| true).await;
        let mut prefixes = BTreeMap::new();
        for (dir, draft) in self.leased_drafts() {
            if let std::collections::btree_map::Entry::Vacant(unknown) = prefixes.entry(dir) {
                unknown.insert(self.vfs().keys_in(dir).await);
            }
            if let (Ok((_, prefix)), Some((_, key)), Some((_, name))) =
                (&prefixes[&dir], draft.key(), draft.place())
                && key != [prefix, name.as_bytes()].concat()
            {
                draft.suspect_move();
            }
        }
    }
}
