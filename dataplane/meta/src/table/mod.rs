//! The tables: how keys and rows are encoded, and what is kept of them in memory.

pub(crate) mod access;
pub(crate) mod counters;
pub(crate) mod daily;
pub(crate) mod edge;
pub(crate) mod era;
mod etag;
pub(crate) mod extension;
pub(crate) mod format;
pub(crate) mod freeze;
pub(crate) mod inode;
pub(crate) mod lock;
pub(crate) mod mount;
pub(crate) mod outbox;
pub(crate) mod policy;
pub(crate) mod problem;
pub(crate) mod relocation;
pub(crate) mod rename;
pub(crate) mod roster;
pub(crate) mod schema;
pub(crate) mod session;
pub(crate) mod stamp;
pub(crate) mod usage;
pub(crate) mod warmup;
