//! The work of the leader on many files of its stores. What takes long is a job in the [`table`].

pub mod copy;
pub mod dirty;
pub mod file_list;
pub mod freeze;
pub mod moves;
pub mod quota;
pub(crate) mod reap;
pub mod refresh;
pub(crate) mod renames;
pub mod table;
pub mod trail;
pub mod volume;
pub mod walk;

use crate::{
    change::WriteThrough,
    mounts::Mounts,
    ports::{Journal, Workers},
    tree::Namespace,
};
use std::sync::Arc;

/// What these jobs work with. Cheap to clone.
#[derive(Clone)]
pub struct Context {
    pub jobs: table::Jobs,
    pub namespace: Namespace,
    pub through: WriteThrough,
    pub quotas: Arc<quota::QuotaCounter>,
    pub(crate) mounts: Arc<Mounts>,
    pub(crate) journal: Arc<dyn Journal>,
    pub workers: Arc<dyn Workers>,
}
