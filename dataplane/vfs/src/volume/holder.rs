//! The write leases of a volume: it has one for each directory with drafts (`docs/internals/writing.md`).

use crate::draft::{Draft, DraftId, now_ns};
use forebay_proto::v1::LeaseRequest;
use forebay_types::Ino;
use parking_lot::Mutex;
use siphasher::sip::SipHasher13;
use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher as _, RandomState},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// How long a lease outlasts the last new file of its directory. More files will probably follow.
const LINGER: Duration = Duration::from_secs(1);

pub(super) struct Holder {
    pub(super) id: u64,
    /// It has asked for a lease.
    pub(super) asked: Notify,
    /// The drafts whose turns a rename of this volume has, each with the ends of the recalls that rely on that.
    parked: Mutex<BTreeMap<DraftId, Vec<CancellationToken>>>,
    requests: watch::Sender<Requests>,
}

#[derive(Default)]
struct Requests {
    last: u64,
    open: BTreeSet<u64>,
    /// When the last one has ended in each directory, for [`LINGER`].
    recent: BTreeMap<Ino, Instant>,
}

/// A request for a lease. It lasts until the draft is in its directory.
pub(super) struct Asking<'a> {
    holder: &'a Holder,
    serial: u64,
}

impl Holder {
    /// `None`: it has no successor.
    pub(super) fn new(seed: Option<u64>) -> Holder {
        // A successor of any version must derive the same one.
        let id = seed.map_or_else(
            || RandomState::new().hash_one(0),
            |seed| SipHasher13::new().hash(&seed.to_le_bytes()),
        );
        Holder {
            id: id.max(1),
            asked: Notify::new(),
            parked: Mutex::default(),
            // Above all serials of a predecessor.
            requests: watch::Sender::new(Requests {
                last: now_ns() as u64,
                ..Requests::default()
            }),
        }
    }

    pub(super) fn ask(&self) -> Asking<'_> {
        let mut serial = 0;
        self.requests.send_modify(|requests| {
            requests.last += 1;
            serial = requests.last;
            requests.open.insert(serial);
        });
        self.asked.notify_one();
        Asking {
            holder: self,
            serial,
        }
    }

    /// To be called before the drafts are looked at. Returns up to which serial they show all requests, whether there are later
    /// ones, and the recent directories.
    pub(super) fn settled(&self) -> (u64, bool, BTreeSet<Ino>) {
        let mut settled = (0, false, BTreeSet::new());
        self.requests.send_modify(|requests| {
            requests.recent.retain(|_, ended| ended.elapsed() < LINGER);
            let first = requests.open.first();
            settled = (
                first.map_or(requests.last, |first| first - 1),
                first.is_some(),
                requests.recent.keys().copied().collect(),
            );
        });
        settled
    }

    /// Waits for the requests that are under way.
    pub(super) async fn await_requests(&self) {
        let last = self.requests.borrow().last;
        // The sender is ours: waiting cannot fail.
        let _ = self
            .requests
            .subscribe()
            .wait_for(|requests| requests.open.first().is_none_or(|first| *first > last))
            .await;
    }

    /// Runs a rename that has the turns of the drafts. It has to keep them until the returned recalls have ended.
    pub(super) async fn parking<T>(
        &self,
        drafts: &[Arc<Draft>],
        rename: impl Future<Output = T>,
    ) -> (T, Vec<CancellationToken>) {
        let ids = || drafts.iter().map(|draft| draft.id);
        self.parked.lock().extend(ids().map(|id| (id, Vec::new())));
        let renamed = rename.await;
        let mut parked = self.parked.lock();
        let recalls = ids().filter_map(|id| parked.remove(&id)).flatten();
        (renamed, recalls.collect())
    }

    /// Whether a rename has the turn of a draft. Then it keeps it until the recall has `ended`.
    pub(super) fn keep_parked(&self, draft: DraftId, ended: &CancellationToken) -> bool {
        let mut parked = self.parked.lock();
        let recalls = parked.get_mut(&draft);
        recalls.map(|recalls| recalls.push(ended.clone())).is_some()
    }
}

impl Asking<'_> {
    pub(super) fn request(&self) -> LeaseRequest {
        LeaseRequest {
            holder: self.holder.id,
            serial: self.serial,
        }
    }

    pub(super) fn end_in(self, dir: Ino) {
        self.holder.requests.send_modify(|requests| {
            requests.recent.insert(dir, Instant::now());
        });
    }
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        self.holder.requests.send_modify(|requests| {
            requests.open.remove(&self.serial);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_seed_always_gives_the_same_id() {
        assert_eq!(Holder::new(Some(7)).id, 0x6634_b0bd_a4fe_8a7b);
    }

    /// Each lookup of another node causes two reports.
    #[tokio::test(start_paused = true)]
    async fn a_lease_lingers_however_often_it_is_reported() {
        let holder = Holder::new(None);
        holder.ask().end_in(Ino(7));
        for _ in 0..3 {
            assert_eq!(holder.settled().2, [Ino(7)].into());
        }
        tokio::time::advance(LINGER).await;
        assert!(holder.settled().2.is_empty());
    }
}
