//! Sends the holders what they lack of a draft.

use super::{
    INLINE,
    link::Links,
    origin::Holders,
    sums::{Sum, Sums},
};
use crate::{dirty::table::random_id, draft::size};
use bytes::Bytes;
use forebay_client::{Changes, Result};
use forebay_proto::v1::{Delta, Digest, Patch};
use forebay_types::{
    Ranges,
    page::{PAGE_SIZE, PageIndex, bytes_of, pages_of},
};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use std::{collections::BTreeSet, fs::File, mem::take, sync::Arc};

/// Pages of one file that are under way: one for each connection.
const PAGES: usize = 8;

/// Only its sums have to be right. If the rest is not, the holders refuse the seal.
#[derive(Default)]
pub(crate) struct Shipment {
    /// Of the last [`Changes`].
    number: u64,
    sums: Sums,
    /// What has changed since the last seal, and the part of that which is not in the stage.
    changed: Ranges,
    unsent: Ranges,
    stage: Option<Stage>,
    /// The stage of the last seal, which may have failed.
    sealed: Option<Stage>,
    /// The size of that seal, …
    size: Option<u64>,
    /// … and what to send if it is refused; `None` if that was everything.
    wider: Option<Ranges>,
    pub(crate) has_failed: bool,
}

struct Stage {
    id: u64,
    links: Links,
}

impl Drop for Stage {
    fn drop(&mut self) {
        self.links.discard(self.id);
    }
}

impl Shipment {
    pub(super) fn note(&mut self, changes: &Changes) {
        if std::mem::replace(&mut self.number, changes.number).wrapping_add(1) != changes.number {
            self.sums = Sums::default();
        }
        for range in changes.ranges.all() {
            self.sums.forget(range.clone());
            self.changed.add(range.clone());
            self.unsent.add(range);
        }
    }

    /// Counts everything as changed.
    pub(super) fn start_over(&mut self) {
        self.changed.add(0..u64::MAX);
    }

    /// Prepares another attempt after a refusal, unless that had everything. The next one has whole pages, which a program may
    /// have changed while they were read, and the last one has all.
    pub(crate) fn widen(&mut self) -> bool {
        self.size = None;
        self.wider
            .take()
            .map(|wider| self.changed = wider)
            .is_some()
    }

    /// Sends the changes ahead of their seal.
    pub(crate) async fn stage(
        &mut self,
        holders: &Holders,
        content: &Arc<File>,
        links: &Links,
    ) -> Result<()> {
        self.stage_within(holders, (content, size(content)?), links)
            .await
    }

    async fn stage_within(
        &mut self,
        holders: &Holders,
        (content, size): (&Arc<File>, u64),
        links: &Links,
    ) -> Result<()> {
        // Taken, so that a stage ends whose calls have failed or were given up.
        let (stage, unsent) = match (self.stage.take(), take(&mut self.unsent)) {
            (Some(stage), unsent) if stage.links.are(links) => (stage, unsent),
            _ => (
                Stage {
                    id: random_id(),
                    links: links.clone(),
                },
                self.changed.clone(),
            ),
        };
        self.has_failed = true;
        self.read(
            holders,
            (content, size),
            touched(&unsent, size),
            &unsent,
            Some(&stage),
        )
        .await?;
        (self.stage, self.has_failed) = (Some(stage), false);
        Ok(())
    }

    /// Sends what is too much for a seal, and returns the rest.
    pub(crate) async fn finish(
        &mut self,
        holders: &Holders,
        content: &Arc<File>,
        links: &Links,
    ) -> Result<(Digest, Delta)> {
        let size = size(content)?;
        let bytes = self.changed.bytes(0..size);
        let inline = if bytes > INLINE {
            self.stage_within(holders, (content, size), links).await?;
            Ranges::default()
        } else {
            self.stage = None;
            self.changed.clone()
        };
        let mut pages = touched(&inline, size);
        pages.extend(self.sums.missing(size));
        let patches = self
            .read(holders, (content, size), pages, &inline, None)
            .await?;
        let tail = self.size.replace(size).unwrap_or(0).min(size) / PAGE_SIZE * PAGE_SIZE..u64::MAX;
        let pages = touched(&self.changed, size)
            .into_iter()
            .map(|page| bytes_of(page..page + 1, size));
        self.wider =
            (self.changed.bytes(0..u64::MAX) < u64::MAX).then(|| pages.chain([tail]).collect());
        (self.changed, self.unsent, self.sealed) =
            (Ranges::default(), Ranges::default(), self.stage.take());
        let (digest, hash) = self.sums.total();
        Ok((
            digest,
            Delta {
                stage: self.sealed.as_ref().map(|it| it.id),
                patches,
                has_base: bytes < size,
                hash,
            },
        ))
    }

    /// Sums pages up. Their `wanted` bytes go to the stage, or else are returned.
    async fn read(
        &mut self,
        holders: &Holders,
        (content, size): (&Arc<File>, u64),
        pages: BTreeSet<PageIndex>,
        wanted: &Ranges,
        stage: Option<&Stage>,
    ) -> Result<Vec<Patch>> {
        let read = |page: PageIndex| {
            async move {
                let window = bytes_of(page..page + 1, size);
                let _room = holders
                    .room
                    .acquire_many((window.end - window.start) as u32)
                    .await;
                let bytes = holders.drafts.part(content, window.clone()).await?;
                let mut patches = Vec::new();
                let sum = Sum::of(&[&bytes]);
                for range in wanted.within(window.clone()).collect::<Vec<_>>() {
                    let data = bytes.slice(
                        (range.start - window.start) as usize..(range.end - window.start) as usize,
                    );
                    holders.metrics.bytes_replicated.inc_by(data.len() as u64);
                    match stage {
                        Some(stage) => stage.links.stage(stage.id, range.start, &data).await?,
                        None => patches.push(Patch {
                            offset: range.start,
                            data: Bytes::copy_from_slice(&data),
                        }),
                    }
                }
                Result::Ok((page, sum, patches))
            }
            .boxed()
        };
        let mut pages = stream::iter(pages)
            .map(read)
            .buffer_unordered(PAGES)
            .boxed();
        let mut all = Vec::new();
        while let Some((page, sum, patches)) = pages.try_next().await? {
            self.sums.0.insert(page, sum);
            all.extend(patches);
        }
        Ok(all)
    }
}

fn touched(ranges: &Ranges, size: u64) -> BTreeSet<PageIndex> {
    ranges
        .within(0..size)
        .flat_map(|range| pages_of(range, size))
        .collect()
}
