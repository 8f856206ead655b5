//! The calls of a worker to the others that have its dirty files.

use super::{
    IDLE, TIMEOUT,
    link::{Link, Links, unreachable},
    patience,
    shipment::Shipment,
};
use crate::{dirty::table::random_id, draft::Drafts, metrics::Metrics};
use forebay_client::{Changes, Result, call::error_of};
use forebay_proto::v1::{
    CheckDirtyRequest, CheckDirtyResponse, PendingFile, RemoveReplicaRequest, mirror_request::What,
};
use forebay_types::{Address, MountId, PAGE_SIZE, WorkerId};
use futures::future::join_all;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{collections::HashMap, sync::Arc, time::Instant};
use tokio::{
    sync::{OwnedMutexGuard, Semaphore},
    time::timeout,
};

/// Further drafts are summed up anew for each seal.
const MAX_SHIPMENTS: usize = 4096;
/// Unconfirmed removals that are remembered, and how often each is repeated. A holder with a later content keeps that.
const MAX_UNCONFIRMED: usize = 8192;
const REMOVALS: u8 = 10;

type Shared<T> = Arc<tokio::sync::Mutex<T>>;

pub(crate) struct Holders {
    pub(crate) drafts: Arc<Drafts>,
    pub(super) metrics: Metrics,
    /// Bytes of the pages that are under way.
    pub(crate) room: Semaphore,
    links: Mutex<HashMap<u64, Shared<Option<Arc<Link>>>>>,
    /// By their series, with the last use.
    shipments: Mutex<HashMap<u64, (Shared<Shipment>, Instant)>>,
    /// See [`Holders::remove_later`]; with the attempts that are left.
    unconfirmed: Cache<u64, (PendingFile, u8)>,
    /// The streams and files that are being offered to holders.
    pub(super) announced: Mutex<Vec<u64>>,
}

/// Holders that ask get an id confirmed while this lives.
pub(crate) struct Announced<'a>(&'a Holders, u64);

impl Drop for Announced<'_> {
    fn drop(&mut self) {
        let mut all = self.0.announced.lock();
        if let Some(at) = all.iter().position(|id| *id == self.1) {
            all.swap_remove(at);
        }
    }
}

impl Holders {
    pub(crate) fn new(drafts: Arc<Drafts>, metrics: Metrics) -> Holders {
        Holders {
            room: Semaphore::new(
                (drafts.sources.memory / 16).clamp(8 * PAGE_SIZE, 128 * PAGE_SIZE) as usize,
            ),
            drafts,
            metrics,
            links: Mutex::default(),
            shipments: Mutex::default(),
            announced: Mutex::default(),
            unconfirmed: Cache::new(MAX_UNCONFIRMED),
        }
    }

    pub(crate) fn announce(&self, id: u64) -> Announced<'_> {
        self.announced.lock().push(id);
        Announced(self, id)
    }

    /// What is known of a draft after further changes. Waits until the earlier ones are sent.
    pub(crate) async fn shipment(&self, changes: Option<Changes>) -> OwnedMutexGuard<Shipment> {
        let known = changes.as_ref().and_then(|changes| {
            let mut all = self.shipments.lock();
            let shipment = all
                .remove(&changes.series)
                .map(|(it, _)| it)
                .or_else(|| (all.len() < MAX_SHIPMENTS).then(Shared::default))?;
            all.insert(changes.series, (shipment.clone(), Instant::now()));
            Some(shipment)
        });
        let mut shipment = known.unwrap_or_default().lock_owned().await;
        match changes {
            Some(changes) => shipment.note(&changes),
            None => shipment.start_over(),
        }
        shipment
    }

    pub(crate) fn end_series(&self, series: u64) {
        self.shipments.lock().remove(&series);
    }

    pub(super) fn expire(&self) {
        self.shipments
            .lock()
            .retain(|_, (_, used)| used.elapsed() < IDLE);
        self.links
            .lock()
            .retain(|holder, _| self.address(*holder).is_ok());
    }

    pub(crate) async fn links(&self, holders: &[u64], mount: MountId) -> Result<Links> {
        let sources = self.drafts.sources.clone();
        let mut all = Vec::new();
        for holder in holders {
            let link = timeout(patience(0), self.link(*holder))
                .await
                .unwrap_or_else(|_| Err(unreachable(WorkerId(*holder))));
            all.push(link.inspect_err(|error| sources.avoid(WorkerId(*holder), mount, error))?);
        }
        Ok(Links {
            sources,
            mount,
            all,
        })
    }

    async fn link(&self, holder: u64) -> Result<Arc<Link>> {
        let address = self.address(holder)?;
        let slot = self.links.lock().entry(holder).or_default().clone();
        let mut link = slot.lock().await;
        if let Some(open) = link.as_ref().filter(|link| link.leads_to(&address)) {
            return Ok(open.clone());
        }
        let stream = self.announce(random_id());
        let opening = Link::open(
            &self.drafts.sources,
            WorkerId(holder),
            address.clone(),
            stream.1,
        );
        let opened = Box::pin(opening).await;
        let opened = opened.map_err(|status| error_of(&address, "replication", &status))?;
        Ok(link.insert(Arc::new(opened)).clone())
    }

    /// Removes the replicas of a file, and returns whether all holders have confirmed that. The others learn of it from their next check.
    pub(crate) async fn remove(&self, row: &PendingFile, is_stored: bool) -> bool {
        let request = RemoveReplicaRequest {
            id: row.id,
            number: row.number,
            is_stored,
        };
        let remove = |holder: u64| {
            timeout(TIMEOUT, async move {
                self.link(holder).await?.call(What::Remove(request)).await
            })
        };
        join_all(row.holders.iter().copied().map(remove))
            .await
            .iter()
            .all(|answer| matches!(answer, Ok(Ok(()))))
    }

    /// Remembers an unconfirmed removal of a file from before the last restart. Its holder would take the file for lost, and store it.
    pub(crate) fn remove_later(&self, row: &PendingFile) {
        let row = PendingFile {
            id: row.id,
            number: row.number,
            holders: row.holders.clone(),
            ..PendingFile::default()
        };
        self.unconfirmed.insert(row.id, (row, REMOVALS));
    }

    /// Repeats such a removal for a holder that asks for the file. Returns whether there is one.
    pub(super) fn repeat_removal(self: &Arc<Self>, id: u64) -> bool {
        let Some((row, left @ 1..)) = self.unconfirmed.get(&id) else {
            return false;
        };
        self.unconfirmed.insert(id, (row.clone(), left - 1));
        let holders = self.clone();
        self.drafts
            .disk
            .spawn(async move { holders.remove(&row, false).await });
        true
    }

    /// Asks a worker what has become of files. `None`: it is unreachable.
    pub(crate) async fn check(&self, worker: u64, ids: Vec<u64>) -> Option<CheckDirtyResponse> {
        let address = self.address(worker).ok()?;
        let mut client = self.drafts.sources.workers.replication(&address);
        let check = timeout(TIMEOUT, client.check(CheckDirtyRequest { ids }));
        let response = check.await.ok()?.ok()?.into_inner();
        // Another worker may have got its address.
        (response.worker == worker).then_some(response)
    }

    pub(super) fn address(&self, worker: u64) -> Result<Address> {
        let view = self.drafts.sources.view();
        let known = view
            .topology
            .workers
            .iter()
            .find(|known| known.id.0 == worker);
        Ok(known
            .ok_or_else(|| unreachable(WorkerId(worker)))?
            .address
            .clone())
    }
}
