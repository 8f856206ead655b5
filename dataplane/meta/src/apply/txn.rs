//! A transaction: the changes of a few commands, committed as one batch.

use crate::{
    error::{Error, Result},
    outcome::Invalidated,
    table::{
        counters::Counters,
        edge::{self, Edge},
        inode::{self, InodeCache, InodeRow},
        lock::LockTable,
        mount::Mounts,
        outbox::{self, OutboxRow},
        policy::StoredPolicy,
        problem::Totals,
        rename::Renames,
        schema,
        session::Sessions,
        usage::{UsageChanges, Usages},
    },
};
use forebay_kv::{Batch, Durability, Kv};
use forebay_types::{Code, Ino, Level, MountId, Name};
use std::{collections::BTreeMap, sync::Arc};

/// Why a command was not applied.
#[derive(Debug)]
pub(crate) enum Fault {
    /// The answer to the client, the same on every replica.
    Refused { code: Code, reason: String },
    /// The node must stop.
    Fatal(Error),
}

impl<E: Into<Error>> From<E> for Fault {
    fn from(error: E) -> Fault {
        Fault::Fatal(error.into())
    }
}

pub(crate) fn refused<T>(code: Code, reason: impl Into<String>) -> Result<T, Fault> {
    Err(Fault::Refused {
        code,
        reason: reason.into(),
    })
}

/// What apply keeps in memory between commands. It always agrees with the rows.
#[derive(Clone)]
pub(crate) struct ApplyState {
    pub(crate) counters: Counters,
    pub(crate) level: Level,
    pub(crate) locks: Arc<LockTable>,
    pub(crate) mounts: Arc<Mounts>,
    pub(crate) policy: Option<Arc<StoredPolicy>>,
    pub(crate) problems: Arc<BTreeMap<MountId, Totals>>,
    pub(crate) renames: Arc<Renames>,
}

/// The row of an inode after the commands so far.
struct Slot {
    row: Option<Arc<InodeRow>>,
    changed: bool,
}

/// Reads of single inodes, edges and sessions see the changes of the transaction, except those of
/// [`Txn::put_new`]. Scans see the store before it.
pub(crate) struct Txn<'a> {
    pub(crate) kv: &'a dyn Kv,
    cache: &'a InodeCache,
    pub(crate) usages: &'a Usages,
    pub(crate) state: ApplyState,
    pub(crate) sessions: Sessions,
    pub(crate) batch: Batch,
    pub(crate) usage: UsageChanges,
    inodes: BTreeMap<Ino, Slot>,
    /// Changed edges by key.
    edges: BTreeMap<Vec<u8>, Option<Edge>>,
    /// Changed rows of the outbox by key.
    outbox: BTreeMap<Vec<u8>, Option<OutboxRow>>,
    pub(crate) invalidated: Invalidated,
}

impl<'a> Txn<'a> {
    pub(crate) fn new(
        kv: &'a dyn Kv,
        cache: &'a InodeCache,
        usages: &'a Usages,
        state: ApplyState,
        sessions: Sessions,
    ) -> Txn<'a> {
        Txn {
            kv,
            cache,
            usages,
            state,
            sessions,
            batch: Batch::default(),
            usage: UsageChanges::default(),
            inodes: BTreeMap::new(),
            edges: BTreeMap::new(),
            outbox: BTreeMap::new(),
            invalidated: Invalidated::default(),
        }
    }

    /// The time of the current command.
    pub(crate) fn now_ns(&self) -> i64 {
        self.state.counters.now_ns
    }

    pub(crate) fn inode(&self, ino: Ino) -> Result<Option<Arc<InodeRow>>> {
        match self.inodes.get(&ino) {
            Some(slot) => Ok(slot.row.clone()),
            None => self.cache.load(self.kv, ino),
        }
    }

    /// For an inode that another row refers to, so that it must exist.
    pub(crate) fn known_inode(&self, ino: Ino) -> Result<Arc<InodeRow>> {
        self.inode(ino)?
            .ok_or_else(|| Error::Damaged(format!("inode {ino} is missing")))
    }

    /// Reads rows that the command will need, which is cheaper than one by one.
    pub(crate) fn preload(&mut self, inos: &[Ino]) -> Result<()> {
        for (ino, row) in inos.iter().zip(inode::get_many(self.kv, inos)?) {
            self.inodes.entry(*ino).or_insert_with(|| Slot {
                row: row.map(Arc::new),
                changed: false,
            });
        }
        Ok(())
    }

    /// The new row must count for its mount like the old one.
    pub(crate) fn put_inode(&mut self, ino: Ino, row: InodeRow) {
        self.set_inode(ino, Some(Arc::new(row)));
    }

    /// For a new inode.
    pub(crate) fn add_inode(&mut self, ino: Ino, row: InodeRow) {
        self.usage.add(self.usages, &row, &self.state.counters);
        self.put_inode(ino, row);
    }

    /// Replaces the row `old` with one that may count differently for its mount.
    pub(crate) fn replace_inode(&mut self, ino: Ino, old: &InodeRow, row: InodeRow) {
        self.usage.subtract(self.usages, old);
        self.usage.add(self.usages, &row, &self.state.counters);
        self.put_inode(ino, row);
    }

    /// `row`: `None` if it does not count for a mount.
    pub(crate) fn delete_inode(&mut self, ino: Ino, row: Option<&InodeRow>) {
        if let Some(row) = row {
            self.usage.subtract(self.usages, row);
        }
        self.set_inode(ino, None);
        self.state.counters.inodes -= 1;
    }

    fn set_inode(&mut self, ino: Ino, row: Option<Arc<InodeRow>>) {
        let changed = true;
        self.inodes.insert(ino, Slot { row, changed });
    }

    pub(crate) fn edge(&self, dir: Ino, name: &Name) -> Result<Option<Edge>> {
        let key = schema::edge(dir, name.as_bytes());
        match self.edges.get(&key) {
            Some(edge) => Ok(*edge),
            None => edge::at(self.kv, &key),
        }
    }

    pub(crate) fn put_edge(&mut self, dir: Ino, name: &Name, edge: Edge) {
        self.edges
            .insert(schema::edge(dir, name.as_bytes()), Some(edge));
    }

    pub(crate) fn delete_edge(&mut self, dir: Ino, name: &Name) {
        self.edges.insert(schema::edge(dir, name.as_bytes()), None);
    }

    pub(crate) fn outbox_row(&self, mount: MountId, key: &[u8]) -> Result<Option<OutboxRow>> {
        match self.outbox.get(&schema::outbox(mount, key)) {
            Some(row) => Ok(row.clone()),
            None => outbox::get(self.kv, mount, key),
        }
    }

    pub(crate) fn set_outbox_row(&mut self, mount: MountId, key: &[u8], row: Option<OutboxRow>) {
        self.outbox.insert(schema::outbox(mount, key), row);
    }

    pub(crate) fn is_empty(&self, dir: Ino) -> Result<bool> {
        let range = schema::edges(dir, None);
        let mut changed = self.edges.range(range.start.clone()..range.end.clone());
        if changed.any(|(_, edge)| edge.is_some()) {
            return Ok(false);
        }
        for row in self.kv.scan(range.start.as_slice()..range.end.as_slice()) {
            if !self.edges.contains_key(&row?.0) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Adds an inode and its edge, which this transaction will not read again.
    pub(crate) fn put_new(&mut self, dir: Ino, name: &Name, edge: Edge, row: &InodeRow) {
        self.usage.add(self.usages, row, &self.state.counters);
        self.batch.put(schema::inode(edge.ino), schema::encode(row));
        self.batch
            .put(schema::edge(dir, name.as_bytes()), schema::encode(&edge));
    }

    /// Whether rows count for the mount.
    pub(crate) fn counts(&self, mount: MountId) -> bool {
        self.usage.counts(self.usages, mount)
    }

    /// For a name that has another inode now, or none, or that is new.
    pub(crate) fn invalidate_entry(&mut self, dir: Ino, name: &Name) {
        let dir = self.state.counters.outer(dir);
        self.invalidated.entries.push((dir, name.clone()));
    }

    /// For an inode with other attributes, or a directory with other names.
    pub(crate) fn invalidate_inode(&mut self, ino: Ino) {
        let ino = self.state.counters.outer(ino);
        if self.invalidated.inodes.last() != Some(&ino) {
            self.invalidated.inodes.push(ino);
        }
    }

    /// Discards all changes; the caller restores `state`.
    pub(crate) fn clear(&mut self) {
        self.batch.ops.clear();
        self.usage.clear();
        self.inodes.clear();
        self.edges.clear();
        self.outbox.clear();
        self.invalidated = Invalidated::default();
    }

    /// Commits; returns what stays in memory.
    pub(crate) fn commit(mut self) -> Result<(ApplyState, Sessions)> {
        let batch = &mut self.batch;
        for (ino, slot) in self.inodes.iter().filter(|(_, slot)| slot.changed) {
            match &slot.row {
                Some(row) => batch.put(schema::inode(*ino), schema::encode(&**row)),
                None => batch.delete(schema::inode(*ino)),
            }
        }
        for (key, edge) in self.edges {
            match edge {
                Some(edge) => batch.put(key, schema::encode(&edge)),
                None => batch.delete(key),
            }
        }
        for (key, row) in self.outbox {
            match row {
                Some(row) => batch.put(key, schema::encode(&row)),
                None => batch.delete(key),
            }
        }
        self.sessions.put(batch);
        self.usage.put(batch);
        self.state.counters.put(batch);
        self.kv.write(batch, Durability::Volatile)?;
        self.usages.take_over(self.usage);
        for (ino, slot) in self.inodes {
            match slot.row {
                // The next commands are likely to change the same directories.
                Some(row) if slot.changed && row.as_directory().is_some() => {
                    self.cache.renew(ino, row);
                }
                Some(row) if slot.changed => self.cache.replace(ino, row),
                _ => self.cache.forget(ino),
            }
        }
        Ok((self.state, self.sessions))
    }
}
