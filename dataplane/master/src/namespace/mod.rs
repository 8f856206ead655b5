//! The namespace: mounts, and directories kept in sync with their under stores.

mod attributes;
pub(crate) mod background_rename;
mod following;
mod key_locks;
pub(crate) mod keys;
mod locks;
pub(crate) mod mounts;
mod operation;
pub(crate) mod single_flight;
pub(crate) mod sync;
pub(crate) mod through;
pub(crate) mod tree;
mod undo_rename;
