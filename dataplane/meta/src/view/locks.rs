//! Reads the lock table.

use crate::{
    Meta,
    error::Result,
    table::lock::{LockChange, LockPlan, LockTable, Tree},
};
use forebay_types::{Code, Conflict, Ino, Level, Lock, LockSessionId, MountId, Name};
use std::sync::Arc;

/// The lock table at one moment.
pub struct Locks<'a> {
    meta: &'a Meta,
    /// The last applied index at that moment.
    pub index: u64,
    pub table: Arc<LockTable>,
}

impl Meta {
    pub fn locks(&self) -> Locks<'_> {
        let (index, table) = self.locks.read().clone();
        let meta = self;
        Locks { meta, index, table }
    }

    /// Why an operation cannot take a free name, if a lock session has reserved it.
    pub fn refuse_name(&self, dir: Ino, name: &Name) -> Result<Option<(Code, String)>> {
        self.locks().table.refuse_name(self, None, dir, name)
    }
}

impl Locks<'_> {
    /// What a request of a session on `node` would do.
    pub fn plan(
        &self,
        session: LockSessionId,
        node: Option<&str>,
        change: &LockChange,
    ) -> Result<LockPlan> {
        self.table.plan(self.meta, (session, node), change)
    }

    /// A lock that prevents `wanted`.
    pub fn conflict(&self, session: LockSessionId, wanted: &Lock) -> Result<Option<Conflict>> {
        let is_in_mount = |dir| self.meta.may_share_mount(dir, wanted.file.dir);
        self.table.conflict(session, wanted, is_in_mount)
    }
}

impl Tree for Meta {
    fn level(&self) -> Level {
        Meta::level(self)
    }

    fn has(&self, dir: Ino, name: &Name) -> Result<bool> {
        Ok(self.lookup(dir, name)?.is_some())
    }

    fn mount_of(&self, dir: Ino) -> Result<Option<MountId>> {
        Ok(self.row(self.inner(dir))?.and_then(|row| row.mount()))
    }
}
