//! The metadata state machine: one function, [`Meta::apply`], which the leader, followers and recovery run alike, and
//! the reads.
//!
//! Pure: no clock, no randomness, no I/O but the [`forebay_kv::Kv`] that it is given. Time and identity are in the
//! proposal, and ids come from counters in the state. Rows and the applied index commit in one batch, so applying an
//! index again changes nothing.
//!
//! The tree is an edge table, (directory, name) to inode, and an inode table. Inode numbers are never reused, and an
//! inode never changes its content: when a file is replaced in the under store, its name gets a new inode. The old one
//! becomes an orphan, which can be read by its number until [`Command::Reap`] deletes it. A directory is removed at
//! once, however much is below: only its edge is deleted, and reaping follows in bounded steps.
//!
//! Clients change names and attributes in scratch mounts, which have no under store, and in those with `write=through`,
//! whose under store is changed first, except for the rename of a large directory. Everything else follows the under
//! stores.
//!
//! Mounts nest. The directories that lead to a mount point exist even if the surrounding under store does not have
//! them, and stay when they disappear there.
//!
//! - `table`: keys, rows, and what is kept of them in memory;
//! - `apply`: what each command does, within one transaction;
//! - `view`: reads;
//! - `legacy`: tables and commands of version 0.1.

mod apply;
pub mod command;
pub mod error;
pub mod legacy;
mod meta;
mod name_hints;
pub mod outcome;
mod table;
mod view;

pub use command::{Command, Entry, Problem, ProblemReason, Proposal, UfsEntry, UfsKind};
pub use error::{Error, Result};
pub use meta::{Inspection, Meta};
pub use outcome::{Invalidated, Outcome, Reply};
pub use table::{
    daily::DailyUsage,
    era::{Era, Loss},
    freeze::{Freeze, FrozenList},
    lock::{HolderState, LockChange, LockCommand, LockHolder, LockPlan, LockRows, LockTable},
    outbox::{Moment, OutboxRow, OutboxStep, SendFailure, Sent, Wanted},
    policy::{Share, StoredPolicy},
    relocation::{Relocate, Relocation, RelocationState},
    rename::{BackgroundRename, Moved, ObjectCopy, RenameStep, StoreRename},
    roster::KnownWorker,
    usage::Usage,
    warmup::{Following, Warmup, WarmupEnd, WarmupPosition, WarmupSpec},
};
pub use view::{
    DirEntry, DirState, Mount, Placed,
    insight::{Scanned, Sieve},
    listing::{Listed, Tagged},
    locks::Locks,
};
