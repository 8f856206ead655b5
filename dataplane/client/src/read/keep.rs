//! Has the homes of a file keep it for a reader, who then does not depend on the under store (decision 70).

use super::RemoteReader;
use forebay_proto::v1::{FilesResponse, KeepRequest, PageRange};
use forebay_types::{FileRef, PAGE_SIZE, page::extents};
use futures::future::try_join_all;
use std::{collections::BTreeMap, time::Duration};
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
            let mut shares = BTreeMap::new();
            for pages in extents(file.size()) {
                let home = *topology
                    .sources(file, u64::from(pages.start) * PAGE_SIZE)
                    .first()?;
                shares
                    .entry(home.id)
                    .or_insert((&home.address, Vec::new()))
                    .1
                    .push(PageRange {
                        start: pages.start,
                        end: pages.end,
                    });
            }
            let room = STREAMS.try_acquire_many(shares.len() as u32).ok()?;
            let mut calls = Vec::new();
            for (address, pages) in shares.into_values() {
                let (mut home, file) = (self.inner.workers.get(address), Some(file.clone().into()));
                calls.push(async move {
                    home.keep(KeepRequest { file, pages })
                        .await
                        .map(tonic::Response::into_inner)
                });
            }
            Some(Kept {
                _streams: try_join_all(calls).await.ok()?,
                _room: room,
            })
        };
        timeout(PATIENCE, ask).await.ok()?
    }
}
