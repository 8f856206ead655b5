//! The workers: which are alive, how clients learn of them, and calls to all of them.

pub(crate) mod fleet;
pub(crate) mod former_stores;
mod heartbeat_interval;
pub(crate) mod port;
pub(crate) mod registry;
pub(crate) mod roster;
pub(crate) mod settings;
pub(crate) mod topology_log;
pub(crate) mod usage;
mod zones;
