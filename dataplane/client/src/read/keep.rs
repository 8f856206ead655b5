//! Has the homes of a file keep it for a reader, who then does not depend on the under store.

use super::RemoteReader;
use forebay_proto::v1::{FilesResponse, KeepRequest, PageRange};
use forebay_types::{
    Address, FileRef, PAGE_SIZE,
    page::{PageIndex, extents},
};
use futures::future::try_join_all;
use std::{collections::HashMap, ops::Range, time::Duration};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};
use tonic::Streaming;

/// For more extents or a later answer, it is faster to ask the store.
const MAX_EXTENTS: usize = 256;
const PATIENCE: Duration = Duration::from_millis(500);
/// Each takes some KiB.
static STREAMS: Semaphore = Semaphore::const_new(4_096);

/// The leases of the homes, until it is dropped.
#[derive(Debug)]
pub struct Kept {
    _streams: Vec<Streaming<FilesResponse>>,
    _room: SemaphorePermit<'static>,
}

impl RemoteReader {
    /// `None` unless the first home of each extent has all of it. `has_worker`: this node has one, which lacks the file.
    pub async fn keep(&self, file: &FileRef, has_worker: bool) -> Option<Kept> {
        if extents(file.size()).len() > MAX_EXTENTS || file.scratch_content().is_some() {
            return None;
        }
        let ask = async {
            let topology = self.inner.topology.get().await.ok()?;
            if has_worker && (topology.workers.len() <= 1 || file.is_isolated) {
                return None;
            }
            let home = |pages: Range<PageIndex>| {
                Some(
                    topology
                        .sources(file, u64::from(pages.start) * PAGE_SIZE)
                        .first()?
                        .address
                        .clone(),
                )
            };
            self.keep_at(
                file,
                &extents(file.size()).map(home).collect::<Option<Vec<_>>>()?,
            )
            .await
        };
        timeout(PATIENCE, ask).await.ok()?
    }

    /// `homes`: one for each extent.
    pub(super) async fn keep_at(&self, file: &FileRef, homes: &[Address]) -> Option<Kept> {
        let mut shares = HashMap::<_, Vec<_>>::new();
        for (Range { start, end }, home) in extents(file.size()).zip(homes) {
            shares
                .entry(home)
                .or_default()
                .push(PageRange { start, end });
        }
        let room = STREAMS.try_acquire_many(shares.len() as u32).ok()?;
        let mut calls = Vec::new();
        for (address, pages) in shares {
            let mut home = self.inner.workers.get(address);
            let file = Some(file.clone().into());
            calls.push(async move {
                home.keep(KeepRequest { file, pages })
                    .await
                    .map(tonic::Response::into_inner)
            });
        }
        Some(Kept {
            _streams: timeout(PATIENCE, try_join_all(calls)).await.ok()?.ok()?,
            _room: room,
        })
    }
}
