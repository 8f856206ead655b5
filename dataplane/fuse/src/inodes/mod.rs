//! The mode of every open inode, decided in one place: at its first open, until its last release.
//!
//! The kernel allows one backing file per inode, and refuses a passthrough open of an inode that is open
//! in cached mode (and the other way round), so all opens of an inode share one decision. Our counts
//! are conservative: a release reaches us after the kernel has counted it.
//!
//! An inode in passthrough mode keeps its backing id and its lease after the last release, in a bounded
//! list: opening it again needs neither worker nor master. So does a node of a writable mount with its cached file, if that
//! is whole.
//!
//! When the worker can no longer serve a file from where it lies, readers that have it open keep reading it. Later opens
//! must not join them, and under the same number the kernel would let them do nothing else: they get the inode under
//! another number ([`Inodes::number`]), with a mode of its own.

pub mod handover_table;
mod inode;
mod number;
mod table;

pub use inode::{Backing, Inherited, Inode};
pub(crate) use number::{FIRST_MUTABLE, is_link, is_mutable, link_ino, master_ino};

use forebay_client::LeaseId;
use forebay_types::Ino;
use handover_table::{HandoverTable, Kind, Row};
use number::kernel_inos;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use rustix::process::{Resource, getrlimit};
use std::{
    future::Future,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};
use table::{Cell, Slot, Table};

/// Called with an inode that is removed, to give its lease back.
pub type OnRemove<B> = Box<dyn Fn(Arc<Inode<B>>) + Send + Sync>;

/// All open inodes, and the idle ones that keep their backing.
pub struct Inodes<B> {
    table: Mutex<Table<B>>,
    /// Slots that are revoked: nearly always none.
    revoked: AtomicUsize,
    most_idle: usize,
    /// An idle inode without a backing costs a descriptor, so it is kept only while the process has fewer idle ones.
    most_descriptors: i64,
    on_remove: OnRemove<B>,
}

impl<B: Backing> Inodes<B> {
    /// An empty table; at most `most_idle` inodes are kept while not open, and `idle` counts them.
    pub fn new(most_idle: usize, idle: Gauge, on_remove: OnRemove<B>) -> Inodes<B> {
        Inodes {
            table: Mutex::new(Table::new(idle)),
            revoked: AtomicUsize::new(0),
            most_idle,
            most_descriptors: (getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / 4) as i64,
            on_remove,
        }
    }

    /// The number under which the kernel gets to know `ino` now.
    pub fn number(&self, ino: Ino) -> Ino {
        if self.revoked.load(Ordering::Relaxed) == 0 {
            return ino;
        }
        let mut numbers = kernel_inos(ino);
        numbers.find(|ino| !self.is_revoked(*ino)).unwrap_or(ino)
    }

    /// Whether new opens of what the kernel knows as `ino` are refused.
    pub fn is_revoked(&self, ino: Ino) -> bool {
        self.revoked.load(Ordering::Relaxed) > 0
            && self
                .table
                .lock()
                .slots
                .get(&ino)
                .is_some_and(|slot| slot.revoked)
    }

    /// Takes over the inodes that a predecessor had open, with the backing files that `adopt` returns for their
    /// numbers, and records in `handover` what a successor must know.
    pub fn take_over(
        &self,
        handover: HandoverTable,
        open: Vec<(u64, Row)>,
        adopt: impl Fn(u32) -> B,
    ) {
        let mut table = self.table.lock();
        table.handover = Some(handover);
        for (at, row) in open {
            let backing = match row.kind {
                Kind::Passthrough(number) => Some(adopt(number)),
                Kind::Cached => None,
            };
            self.revoked
                .fetch_add(row.revoked.into(), Ordering::Relaxed);
            table
                .slots
                .insert(row.ino, Slot::inherited(at, row, backing));
        }
    }

    /// Counts an open of `ino` and returns the inode. The first open calls `decide`, which gets what a predecessor decided,
    /// if one did, and confirms the inode otherwise. An open that fails, is not confirmed or is cancelled is not counted.
    pub async fn open<E, F, G>(
        &self,
        ino: Ino,
        decide: impl FnOnce(Option<Inherited<B>>) -> F,
        confirm: impl FnOnce(Arc<Inode<B>>) -> G,
    ) -> Result<Arc<Inode<B>>, E>
    where
        F: Future<Output = Result<Inode<B>, E>>,
        G: Future<Output = Result<(), E>>,
    {
        let (cell, inherited) = self.table.lock().open(ino);
        let opening = Opening { inodes: self, ino };
        let mut is_confirmed = false;
        let decide = || {
            is_confirmed = inherited.is_none();
            decide(inherited)
        };
        let inode = self.decided(ino, &cell, decide).await?;
        if !is_confirmed {
            confirm(inode.clone()).await?;
        }
        std::mem::forget(opening);
        self.table.lock().record(ino);
        Ok(inode)
    }

    /// An inode that a predecessor opened; `None` if none did.
    pub async fn resume<E, F>(
        &self,
        ino: Ino,
        decide: impl FnOnce(Option<Inherited<B>>) -> F,
    ) -> Result<Option<Arc<Inode<B>>>, E>
    where
        F: Future<Output = Result<Inode<B>, E>>,
    {
        let (cell, inherited) = match self.table.lock().slots.get_mut(&ino) {
            Some(slot) if slot.opens > 0 && slot.kind().is_some() => {
                slot.opens += 1;
                slot.known()
            }
            _ => return Ok(None),
        };
        // Counted as an open meanwhile, so that the last release finds the result.
        let _opening = Opening { inodes: self, ino };
        self.decided(ino, &cell, || decide(inherited))
            .await
            .map(Some)
    }

    async fn decided<E, F>(
        &self,
        ino: Ino,
        cell: &Cell<B>,
        decide: impl FnOnce() -> F,
    ) -> Result<Arc<Inode<B>>, E>
    where
        F: Future<Output = Result<Inode<B>, E>>,
    {
        if let Some(inode) = cell.get() {
            return Ok(inode.clone());
        }
        // Boxed, so that opens of known inodes do not move its large future around.
        let inode = cell.get_or_try_init(|| async {
            let inode = Arc::new(Box::pin(decide()).await?);
            if let Some(lease) = inode.lease() {
                self.table.lock().leases.insert(lease, ino);
            }
            Ok(inode)
        });
        Ok(inode.await?.clone())
    }

    /// An open inode.
    pub fn get(&self, ino: Ino) -> Option<Arc<Inode<B>>> {
        self.table.lock().slots.get(&ino)?.cell.get().cloned()
    }

    /// Whether it is open, by an open that this process answered or a predecessor.
    pub fn is_open(&self, ino: Ino) -> bool {
        self.opens(ino) > 0
    }

    /// How often it is open.
    pub fn opens(&self, ino: Ino) -> u64 {
        let table = self.table.lock();
        table.slots.get(&ino).map_or(0, |slot| slot.opens)
    }

    /// Counts a release.
    pub fn release(&self, ino: Ino) {
        let removed = {
            let mut table = self.table.lock();
            let has_descriptors = table.idle_in_process() < self.most_descriptors;
            let Some(slot) = table.slots.get_mut(&ino) else {
                return;
            };
            slot.opens = slot.opens.saturating_sub(1);
            if slot.opens > 0 {
                table.record(ino);
                return;
            }
            // Without a lease the worker could not ask for the file back; and changes of another inode's content are not
            // reported under this number.
            let is_kept = slot.cell.get().is_some_and(|inode| {
                if is_mutable(ino) {
                    return has_descriptors && inode.handle().whole_file().is_some();
                }
                inode.backing().is_some()
                    && inode.lease().is_some()
                    && inode.file().id.ino == master_ino(ino)
            });
            if std::mem::take(&mut slot.revoked) {
                self.revoked.fetch_sub(1, Ordering::Relaxed);
                table.remove(ino)
            } else if is_kept && !slot.ends {
                slot.cell.get().inspect(|inode| inode.set_idle());
                table.make_idle(ino, self.most_idle)
            } else {
                table.remove(ino)
            }
        };
        if let Some(inode) = removed {
            (self.on_remove)(inode);
        }
    }

    /// The worker wants a lease back: at once if the inode is not open, else at its last release.
    pub fn recall(&self, lease: LeaseId) {
        self.end_lease(lease, |slot| slot.ends = true);
    }

    /// The worker cannot serve the file of a lease from where it lies: new opens are refused.
    pub fn revoke(&self, lease: LeaseId) {
        self.end_lease(lease, |slot| {
            slot.cell.get().inspect(|inode| inode.handle().distrust());
            if !std::mem::replace(&mut slot.revoked, true) {
                self.revoked.fetch_add(1, Ordering::Relaxed);
            }
        });
    }

    /// The worker that gave a lease is gone.
    pub fn lose(&self, lease: LeaseId) {
        self.end_lease(lease, |slot| {
            if let Some(inode) = slot.cell.get() {
                inode.lose_lease();
            }
        });
        self.table.lock().leases.remove(&lease);
    }

    /// Removes the inode of a lease if it is not open, else does `open` to it.
    fn end_lease(&self, lease: LeaseId, open: impl FnOnce(&mut Slot<B>)) {
        let removed = {
            let mut table = self.table.lock();
            let Some(ino) = table.leases.get(&lease).copied() else {
                return;
            };
            match table.slots.get_mut(&ino) {
                Some(slot) if slot.opens > 0 => {
                    open(slot);
                    table.record(ino);
                    None
                }
                _ => table.remove(ino),
            }
        };
        if let Some(inode) = removed {
            (self.on_remove)(inode);
        }
    }

    /// Open inodes that no lease protects and that need one.
    pub fn unleased(&self) -> Vec<Ino> {
        let table = self.table.lock();
        let open = table.slots.iter().filter(|(_, slot)| slot.opens > 0);
        open.filter(|(_, slot)| slot.needs_lease())
            .map(|(ino, _)| *ino)
            .collect()
    }

    /// Protects an open inode with a new lease; `false` if it needs none.
    pub fn renew(&self, ino: Ino, inode: &Arc<Inode<B>>, new: LeaseId) -> bool {
        let mut table = self.table.lock();
        let slot = table.slots.get(&ino);
        let same = slot.is_some_and(|slot| slot.cell.get().is_some_and(|i| Arc::ptr_eq(i, inode)));
        let renewed = same && inode.renew_lease(new);
        if renewed {
            table.leases.insert(new, ino);
        }
        renewed
    }

    /// Whether an inode, open or idle, shows the content of another one than `file`.
    pub fn shows_another(&self, ino: Ino, file: Ino) -> bool {
        let table = self.table.lock();
        let shown = table.slots.get(&ino).and_then(Slot::file);
        shown.is_some_and(|shown| shown != file)
    }

    /// Removes an inode: at once if it is not open, else at its last release.
    pub fn forget(&self, ino: Ino) {
        let removed = {
            let mut table = self.table.lock();
            let Some(slot) = table.slots.get_mut(&ino) else {
                return;
            };
            slot.ends = true;
            (slot.opens == 0).then(|| table.remove(ino)).flatten()
        };
        if let Some(inode) = removed {
            (self.on_remove)(inode);
        }
    }

    /// Inodes that keep their backing while not open.
    pub fn idle(&self) -> usize {
        self.table.lock().idle()
    }
}

/// An open that is not decided yet; undone when dropped.
struct Opening<'a, B: Backing> {
    inodes: &'a Inodes<B>,
    ino: Ino,
}

impl<B: Backing> Drop for Opening<'_, B> {
    fn drop(&mut self) {
        self.inodes.release(self.ino);
    }
}

#[cfg(test)]
mod tests;
