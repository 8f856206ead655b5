//! Holds the contents of scratch files that were written on this node, and deletes them when no file has them any more.
//!
//! The masters record the content of each removed file as garbage, which is collected every second. A content that was
//! never published, because its writer crashed, is found by a sweep over all contents.

use crate::{
    draft::{Drafts, size},
    engine::Engine,
};
use forebay_client::{Error, Master, Result, Upload, call::error_of};
use forebay_proto::{MAX_COLLECTED, v1::CollectRequest};
use forebay_types::{Code, FileRef, Fingerprint, MountId, ScratchContent, error::chain};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::ok, stream};
use std::{
    collections::{BTreeSet, HashMap},
    fs::File,
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// Pause between collections.
const COLLECTION: Duration = Duration::from_secs(1);
/// Programs may be waiting for the end of held files.
const HELD_COLLECTION: Duration = Duration::from_millis(200);
/// Contents that are deleted with their replicas at the same time.
const RELEASES: usize = 32;
/// Pause between sweeps.
const SWEEP: Duration = Duration::from_hours(1);
/// How long a content must be unknown to the masters before it is deleted. A writer tries to publish it for a minute.
const GRACE: Duration = Duration::from_mins(30);
/// How often a writer on a full tier waits for a collection.
const ROOM_WAITS: usize = 3;

impl Drafts {
    /// Keeps content that does not change any more; returns its fingerprint.
    pub(crate) async fn keep_scratch(
        &self,
        content: &Arc<File>,
        to: &Upload,
    ) -> Result<Fingerprint> {
        let size = size(content)?;
        if size == 0 {
            return Ok(Fingerprint::default());
        }
        self.intake.admit()?;
        let name = ScratchContent {
            worker: self.sources.own,
            mount: to.mount,
            id: RandomState::new().hash_one(0),
        };
        // The earlier content is about to be deleted, and may have been synced.
        let is_durable = to.replaces.as_ref().is_some_and(|earlier| earlier.size > 0);
        let is_own = |earlier: &&Fingerprint| {
            ScratchContent::of(earlier).is_some_and(|earlier| earlier.worker == name.worker)
        };
        let replaces = to
            .replaces
            .as_ref()
            .filter(is_own)
            .map_or(0, |earlier| earlier.size);
        let mut waits = 0;
        loop {
            let store = self.store.clone();
            let content = content.clone();
            let keep = move || store.scratch.keep(&content, name, replaces, is_durable);
            let kept = if is_durable {
                self.disk.blocking(keep).await
            } else {
                self.disk.run(keep).await
            };
            match kept {
                Ok(()) => return Ok(name.fingerprint(size)),
                Err(error) if error.code() != Code::NoSpace => {
                    return Err(Error::new(error.code(), chain(&error)));
                }
                Err(_) if waits < ROOM_WAITS => waits += 1,
                Err(_) => {
                    let text = format!(
                        "no room for {size} more bytes of scratch files, which may take three quarters of a cache tier: delete some, or enlarge the tier"
                    );
                    return Err(Error::new(Code::NoSpace, text));
                }
            }
            sleep(COLLECTION).await;
        }
    }

    /// The content of a scratch file, if this worker is its holder.
    pub(crate) fn own_scratch(&self, file: &FileRef) -> Option<ScratchContent> {
        file.scratch_content()
            .filter(|content| content.worker == self.sources.own)
    }

    /// Opens a content of `size` bytes. `Stale`: it was deleted, or lost with its tier.
    pub(crate) async fn open_scratch(&self, name: ScratchContent, size: u64) -> Result<Arc<File>> {
        let store = self.store.clone();
        let held = self.held.lock().share(name.id).map(|entry| entry.content);
        let opened = self.disk.run(move || match held {
            Some(id) => store.dirty.open(id).map_err(|error| chain(&error)),
            None => store.scratch.open(name).map_err(|error| chain(&error)),
        });
        let Some(content) = opened
            .await
            .map_err(|why| Error::new(Code::Internal, why))?
        else {
            let text = format!("scratch content {name} was deleted, or lost with its cache tier");
            return Err(Error::new(Code::Stale, text));
        };
        if crate::draft::size(&content)? != size {
            let text = format!(
                "scratch content {name} is incomplete, probably after a power cut: delete its file"
            );
            return Err(Error::new(Code::Corrupt, text));
        }
        Ok(Arc::new(content))
    }
}

/// Deletes contents that no file has.
pub(crate) struct Collector {
    engine: Arc<Engine>,
    master: Master,
    /// Contents that were deleted, and that the masters still record.
    deleted: Vec<ScratchContent>,
    suspects: Suspects,
    /// When the last sweep ended, and the mounts when it started.
    swept: Option<(Instant, BTreeSet<MountId>)>,
}

impl Collector {
    pub(crate) fn new(engine: Arc<Engine>, master: Master) -> Collector {
        Collector {
            engine,
            master,
            deleted: Vec::new(),
            suspects: Suspects::default(),
            swept: None,
        }
    }

    /// Never ends.
    pub(crate) async fn run(mut self) {
        loop {
            let holds_files = !self.engine.dirty.table.lock().is_empty();
            sleep(if holds_files {
                HELD_COLLECTION
            } else {
                COLLECTION
            })
            .await;
            if (holds_files || self.engine.store.scratch.has_any() || !self.deleted.is_empty())
                && let Err(error) = self.round().await
            {
                tracing::debug!(%error, "cannot delete the contents of removed scratch files; retrying");
            }
        }
    }

    pub(crate) async fn collect_all(&mut self) -> Result<()> {
        while self.collect(&[]).await?.0 >= MAX_COLLECTED {}
        Ok(())
    }

    async fn round(&mut self) -> Result<()> {
        self.collect_all().await?;
        let mounts: BTreeSet<_> = self.engine.sources.view().mounts.keys().copied().collect();
        if let Some((at, known)) = &mut self.swept
            && at.elapsed() < SWEEP
            && known.is_subset(&mounts)
        {
            *known = mounts;
            return Ok(());
        }
        let store = self.engine.store.clone();
        let held = self
            .engine
            .disk
            .blocking(move || store.scratch.contents())
            .await;
        let mut unknown = Vec::new();
        for held in held.chunks(MAX_COLLECTED) {
            unknown.extend(self.collect(held).await?.1);
        }
        let abandoned = self.suspects.update(unknown, Instant::now());
        self.delete(abandoned).await;
        self.swept = Some((Instant::now(), mounts));
        Ok(())
    }

    /// Deletes garbage. Returns how many contents that were, and the contents among `held` that no file has.
    async fn collect(&mut self, held: &[ScratchContent]) -> Result<(usize, Vec<ScratchContent>)> {
        let to_wire = |contents: &[ScratchContent]| {
            contents.iter().map(|content| (*content).into()).collect()
        };
        let reported = self.deleted.len().min(MAX_COLLECTED);
        let request = CollectRequest {
            worker: self.engine.sources.own.0,
            cluster: self.engine.sources.view().topology.cluster.clone(),
            deleted: to_wire(&self.deleted[..reported]),
            held: to_wire(held),
        };
        let answer = self.master.scratch().collect(request).await;
        let answer =
            answer.map_err(|status| error_of(&self.master.address(), "collect", &status))?;
        self.deleted.drain(..reported);
        let answer = answer.into_inner();
        let garbage: Vec<_> = answer.garbage.into_iter().map(Into::into).collect();
        let dirty = &self.engine.dirty;
        let release = |content| async move {
            let is_released = dirty.release(content).await?;
            Result::Ok(is_released.then_some(content))
        };
        let released = stream::iter(garbage)
            .map(release)
            .buffer_unordered(RELEASES);
        let garbage: Vec<_> = released.try_filter_map(ok).try_collect().boxed().await?;
        let count = garbage.len();
        self.deleted.extend(&garbage);
        self.delete(garbage).await;
        Ok((count, answer.unknown.into_iter().map(Into::into).collect()))
    }

    async fn delete(&self, contents: Vec<ScratchContent>) {
        let store = self.engine.store.clone();
        let delete = move || {
            for content in contents {
                store.scratch.remove(content);
            }
        };
        self.engine.disk.blocking(delete).await;
    }
}

/// Contents that the masters did not know in the last sweep, and since when. Pure.
#[derive(Default)]
struct Suspects(HashMap<ScratchContent, Instant>);

impl Suspects {
    /// Records the result of a sweep; returns the contents that will never be published.
    fn update(&mut self, unknown: Vec<ScratchContent>, now: Instant) -> Vec<ScratchContent> {
        let since = |content| (content, self.0.get(&content).copied().unwrap_or(now));
        self.0 = unknown.into_iter().map(since).collect();
        let abandoned = self.0.iter().filter(|(_, since)| now - **since >= GRACE);
        abandoned.map(|(content, _)| *content).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::WorkerId;

    #[test]
    fn only_a_content_that_stays_unknown_is_abandoned() {
        let [early, published, late] = [1, 2, 3].map(|id| ScratchContent {
            worker: WorkerId(1),
            mount: MountId(1),
            id,
        });
        let mut suspects = Suspects::default();
        let now = Instant::now();
        assert!(suspects.update(vec![early, published], now).is_empty());
        assert!(
            suspects
                .update(vec![early, late], now + GRACE / 2)
                .is_empty()
        );
        assert_eq!(
            suspects.update(vec![early, published, late], now + GRACE),
            [early]
        );
    }
}
