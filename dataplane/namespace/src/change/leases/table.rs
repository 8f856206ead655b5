//! Who has write leases on which directories, and what they are being asked. Pure.

use forebay_proto::v1::{Recall, RecallState};
use forebay_types::Ino;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::{sync::Notify, time::Instant};

#[derive(Default)]
pub(super) struct Table {
    pub(super) holders: BTreeMap<u64, Holder>,
    pub(super) dirs: BTreeMap<Ino, BTreeSet<u64>>,
    pub(super) last_recall: u64,
}

pub(super) struct Holder {
    pub(super) seen: Instant,
    /// Each with the serial of its last request.
    pub(super) dirs: BTreeMap<Ino, u64>,
    pub(super) recalls: BTreeMap<u64, (Recall, RecallState)>,
    /// Its recalls have changed.
    pub(super) recalled: Arc<Notify>,
}

impl Table {
    /// Records a sign of life.
    pub(super) fn meet(&mut self, id: u64, now: Instant) -> &mut Holder {
        let holder = self.holders.entry(id).or_insert_with(|| Holder {
            seen: now,
            dirs: BTreeMap::new(),
            recalls: BTreeMap::new(),
            recalled: Arc::default(),
        });
        holder.seen = now;
        holder
    }

    pub(super) fn grant(&mut self, id: u64, dir: Ino, serial: u64, now: Instant) {
        let last = self.meet(id, now).dirs.entry(dir).or_default();
        *last = serial.max(*last);
        self.dirs.entry(dir).or_default().insert(id);
    }

    /// Ends the chosen leases of a holder, and returns their directories.
    pub(super) fn release(&mut self, id: u64, is_chosen: impl Fn(Ino, u64) -> bool) -> Vec<Ino> {
        let Some(holder) = self.holders.get_mut(&id) else {
            return Vec::new();
        };
        let ended: Vec<_> = holder
            .dirs
            .extract_if(.., |dir, serial| is_chosen(*dir, *serial))
            .map(|(dir, _)| dir)
            .collect();
        for dir in &ended {
            let holders = self.dirs.entry(*dir).or_default();
            holders.remove(&id);
            if holders.is_empty() {
                self.dirs.remove(dir);
            }
        }
        ended
    }

    /// Asks the holders of directories, other than `except`. Returns the id of the recall, and whom it concerns.
    pub(super) fn recall(&mut self, dirs: &[Ino], except: u64) -> (u64, BTreeSet<u64>) {
        self.last_recall += 1;
        let id = self.last_recall;
        let mut asked = BTreeSet::new();
        for dir in dirs {
            for of in self
                .dirs
                .get(dir)
                .into_iter()
                .flatten()
                .filter(|of| **of != except)
            {
                let Some(holder) = self.holders.get_mut(of) else {
                    continue;
                };
                let (recall, _) = holder.recalls.entry(id).or_insert_with(|| {
                    (
                        Recall {
                            id,
                            dirs: Vec::new(),
                        },
                        RecallState::default(),
                    )
                });
                recall.dirs.push(dir.0);
                holder.recalled.notify_waiters();
                asked.insert(*of);
            }
        }
        (id, asked)
    }
}
