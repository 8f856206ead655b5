//! The side files in which a holder collects bytes until their seal. They have no names, and end with their stream.

use super::{
    IDLE, refused,
    sums::{Sum, Sums},
};
use crate::draft::Drafts;
use bytes::Bytes;
use forebay_client::Result;
use forebay_types::{MountId, PAGE_SIZE, Ranges};
use parking_lot::Mutex;
use std::{
    collections::HashMap, fs::File, io, os::unix::fs::FileExt as _, sync::Arc, time::Instant,
};

const MAX_STAGES: usize = 1024;

pub(super) struct Staged {
    pub(super) content: Arc<File>,
    pub(super) ranges: Ranges,
    /// Of the pages that came in one piece.
    pub(super) sums: Sums,
}

/// The stages of one stream, with their last use.
#[derive(Default)]
pub(super) struct Stages(Mutex<HashMap<u64, (Staged, Instant)>>);

impl Stages {
    /// `pieces` follow each other within one page.
    pub(super) async fn write(
        &self,
        drafts: &Drafts,
        (stage, mount): (u64, MountId),
        offset: u64,
        pieces: Vec<Bytes>,
    ) -> Result<()> {
        let length: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
        let known = {
            let stages = self.0.lock();
            let total: u64 = stages
                .values()
                .map(|(it, _)| it.ranges.bytes(0..u64::MAX))
                .sum();
            if total.max(offset) > drafts.store.dirty.largest_tier() / 2
                || stages.len() > MAX_STAGES
            {
                return Err(refused("it is too large"));
            }
            stages.get(&stage).map(|(it, _)| it.content.clone())
        };
        let content = if let Some(content) = known {
            content
        } else {
            let new = Staged {
                content: Arc::new(drafts.create_draft(mount).await?),
                ranges: Ranges::default(),
                sums: Sums::default(),
            };
            self.0
                .lock()
                .entry(stage)
                .or_insert((new, Instant::now()))
                .0
                .content
                .clone()
        };
        let target = content.clone();
        let write = move || {
            pieces.iter().try_fold(offset, |at, piece| {
                target
                    .write_all_at(piece, at)
                    .map(|()| at + piece.len() as u64)
            })?;
            io::Result::Ok(offset.is_multiple_of(PAGE_SIZE).then(|| Sum::of(&pieces)))
        };
        let sum = drafts
            .disk
            .write(length as usize, write)
            .await
            .map_err(refused)?;
        let mut stages = self.0.lock();
        let (staged, used) = stages
            .get_mut(&stage)
            .filter(|(it, _)| Arc::ptr_eq(&it.content, &content))
            .ok_or_else(|| refused("it was discarded"))?;
        *used = Instant::now();
        staged.ranges.add(offset..offset + length);
        staged.sums.forget(offset..offset + length);
        staged
            .sums
            .0
            .extend(sum.map(|sum| ((offset / PAGE_SIZE) as u32, sum)));
        Ok(())
    }

    pub(super) fn take(&self, stage: u64) -> Option<Staged> {
        Some(self.0.lock().remove(&stage)?.0)
    }

    pub(super) fn expire(&self) {
        self.0.lock().retain(|_, (_, used)| used.elapsed() < IDLE);
    }
}
