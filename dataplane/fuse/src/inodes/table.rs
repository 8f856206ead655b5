//! The inodes that are open, and idle ones that keep their backing. Its only I/O is the handover table.

use super::{
    handover_table::{HandoverTable, Kind, Row},
    inode::{Backing, Inherited, Inode},
    number::is_mutable,
};
use forebay_client::LeaseId;
use forebay_types::Ino;
use prometheus_client::metrics::gauge::Gauge;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};
use tokio::sync::OnceCell;

/// A full idle list admits one in this many inodes. With plain LRU, epochs over more files than fit would never
/// find one there (bimodal insertion: Qureshi et al., "Adaptive Insertion Policies", ISCA 2007).
const ADMITTED: u64 = 4;

/// An inode, as soon as its mode is decided.
pub(super) type Cell<B> = Arc<OnceCell<Arc<Inode<B>>>>;

/// What is known of an inode.
pub(super) struct Slot<B> {
    pub(super) cell: Cell<B>,
    pub(super) opens: u64,
    /// Only until the cell is filled.
    inherited: Option<Inherited<B>>,
    /// Its row in the handover table.
    row: Option<u64>,
    /// Place in the list of the idle; only while `opens` is 0.
    idle: u64,
    /// It is removed at the last release: the worker wants the lease back, or the file has changed.
    pub(super) ends: bool,
    /// The worker cannot serve the file from there: new opens are refused.
    pub(super) revoked: bool,
}

/// Slots by the kernel's inode numbers.
pub(super) struct Table<B> {
    pub(super) slots: HashMap<Ino, Slot<B>>,
    pub(super) leases: HashMap<LeaseId, Ino>,
    idle: IdleList,
    clock: u64,
    /// How often the idle list was full.
    overflows: u64,
    pub(super) handover: Option<HandoverTable>,
}

/// Idle inodes in the order of their last release, counted with those of other mounts.
struct IdleList {
    order: BTreeMap<u64, Ino>,
    count: Gauge,
}

impl IdleList {
    fn insert(&mut self, at: u64, ino: Ino) {
        self.order.insert(at, ino);
        self.count.inc();
    }

    fn remove(&mut self, at: u64) {
        if self.order.remove(&at).is_some() {
            self.count.dec();
        }
    }
}

impl Drop for IdleList {
    fn drop(&mut self) {
        self.count.dec_by(self.order.len() as i64);
    }
}

impl<B: Backing> Slot<B> {
    pub(super) fn new() -> Slot<B> {
        Slot {
            cell: Cell::default(),
            opens: 0,
            inherited: None,
            row: None,
            idle: 0,
            ends: false,
            revoked: false,
        }
    }

    /// An inode that a predecessor had open, and recorded in the row `at`.
    pub(super) fn inherited(at: u64, row: Row, backing: Option<B>) -> Slot<B> {
        let file = row.file;
        Slot {
            opens: row.opens.into(),
            inherited: Some(Inherited { file, backing }),
            row: Some(at),
            revoked: row.revoked,
            // Its node may have moved on.
            ends: is_mutable(row.ino),
            ..Slot::new()
        }
    }

    /// The inode whose content it shows.
    pub(super) fn file(&self) -> Option<Ino> {
        let inherited = || Some(self.inherited.as_ref()?.file);
        let decided = self.cell.get().map(|inode| inode.file().id.ino);
        decided.or_else(inherited)
    }

    pub(super) fn known(&self) -> (Cell<B>, Option<Inherited<B>>) {
        (self.cell.clone(), self.inherited.clone())
    }

    pub(super) fn kind(&self) -> Option<Kind> {
        match self.cell.get() {
            None => self.inherited.as_ref().map(Inherited::kind),
            Some(inode) => Some(inode.kind()),
        }
    }

    /// Whether no lease protects it that should: the kernel reads it by itself, or a predecessor had it open.
    pub(super) fn needs_lease(&self) -> bool {
        match self.cell.get() {
            None => self.inherited.is_some(),
            Some(inode) => inode.needs_lease(),
        }
    }
}

impl<B: Backing> Table<B> {
    /// An empty table; `idle` counts idle inodes.
    pub(super) fn new(idle: Gauge) -> Table<B> {
        Table {
            slots: HashMap::new(),
            leases: HashMap::new(),
            idle: IdleList {
                order: BTreeMap::new(),
                count: idle,
            },
            clock: 0,
            overflows: 0,
            handover: None,
        }
    }

    /// Counts an open.
    pub(super) fn open(&mut self, ino: Ino) -> (Cell<B>, Option<Inherited<B>>) {
        let slot = self.slots.entry(ino).or_insert_with(Slot::new);
        if slot.opens == 0 {
            self.idle.remove(slot.idle);
        }
        slot.opens += 1;
        slot.known()
    }

    /// Idle inodes.
    pub(super) fn idle(&self) -> usize {
        self.idle.order.len()
    }

    /// Idle inodes of all mounts of this process.
    pub(super) fn idle_in_process(&self) -> i64 {
        self.idle.count.get()
    }

    /// Writes down what a successor must know of an inode.
    pub(super) fn record(&mut self, ino: Ino) {
        let (Some(handover), Some(slot)) = (&mut self.handover, self.slots.get_mut(&ino)) else {
            return;
        };
        if let (Some(kind), Some(file)) = (slot.kind(), slot.file()) {
            let opens = slot.opens.try_into().unwrap_or(u32::MAX);
            let revoked = slot.revoked;
            let row = Row {
                ino,
                file,
                opens,
                kind,
                revoked,
            };
            slot.row = Some(handover.put(slot.row, row));
        }
    }

    /// Puts an inode on the idle list, which holds `most`; returns the inode that is evicted from it.
    pub(super) fn make_idle(&mut self, ino: Ino, most: usize) -> Option<Arc<Inode<B>>> {
        self.clock += 1;
        self.idle.insert(self.clock, ino);
        if let Some(slot) = self.slots.get_mut(&ino) {
            slot.idle = self.clock;
        }
        self.record(ino);
        if self.idle.order.len() <= most {
            return None;
        }
        self.overflows += 1;
        if self.overflows % ADMITTED != 1 {
            return self.remove(ino);
        }
        let oldest = *self.idle.order.first_key_value()?.1;
        self.remove(oldest)
    }

    /// Removes an inode; returns it if its mode was decided.
    pub(super) fn remove(&mut self, ino: Ino) -> Option<Arc<Inode<B>>> {
        let slot = self.slots.remove(&ino)?;
        self.idle.remove(slot.idle);
        if let (Some(handover), Some(row)) = (&mut self.handover, slot.row) {
            handover.clear(row);
        }
        let inode = slot.cell.get()?.clone();
        if let Some(lease) = inode.lease() {
            self.leases.remove(&lease);
        }
        Some(inode)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::backing::BackingFile;

    #[test]
    fn epochs_over_more_files_than_fit_still_find_most_of_them() {
        let mut table = Table::<BackingFile>::new(Gauge::default());
        let mut hits = |files: std::ops::Range<u64>| {
            let hits = files.map(Ino).filter(|ino| {
                let is_hit = table.slots.contains_key(ino);
                table.open(*ino);
                table.slots.get_mut(ino).unwrap().opens = 0;
                table.make_idle(*ino, 100);
                assert!(table.idle() <= 100);
                is_hit
            });
            hits.count()
        };
        assert_eq!(hits(0..120), 0);
        assert!(hits(0..120) >= 90);
        // Another working set takes over.
        assert!((0..20).any(|_| hits(200..250) == 50));
    }
}
