//! Kubernetes replaces objects, workers and nodes.

pub(super) mod platform;
pub(super) mod pools;
pub(super) mod prune;
pub(super) mod restore;
mod team;
mod velero;
