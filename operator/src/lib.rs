//! The Kubernetes operator: manages masters, workers, mounts, volumes and warm-ups as
//! CacheClusters, Datasets and WarmupPolicies specify.
//!
//! - [`plan`] decides, purely: from objects and observations to objects to apply, calls to masters,
//!   and conditions.
//! - `controller` has a reconciler per kind, which gathers the observations and carries out the
//!   plan.
//! - `informers` watches Kubernetes objects, `masters` monitors and calls the masters of each
//!   cluster.
//! - `apply` writes the objects that plans want, `status` conditions and finalizers, `event`
//!   events.
//! - `certificates` says to everybody else who masters, workers and FUSE hosts are.
//! - `admission` has the API server give pods preferences for nodes that cache their data.
//! - `store_events` passes what under stores post about their changes to the masters.
//!
//! The data path does not depend on it: masters keep the mount table, and reads continue while no
//! operator runs. Only a volume on another node waits for it, because the node needs a ticket.
//!
//! Invariants: only the holder of the Lease acts. An object of somebody else is never changed.
//! Credentials are encrypted before they leave the process, and are in no log, event or status. At
//! rest the only requests to the API server are those that keep watches and the Lease alive and,
//! once an hour per Dataset, the time of its last synchronization.

mod admission;
mod apply;
mod certificates;
mod clock;
mod console;
mod controller;
mod election;
mod error;
mod event;
mod https;
mod informers;
mod masters;
mod metrics;
pub mod operator;
pub mod plan;
mod status;
mod store_events;
mod tokens;

pub use admission::placements::Placements;
pub use masters::monitor::Dial;
pub use operator::{Operator, Settings};
