//! The tree of a cluster, its comparison with the under stores, and every change that the leader makes to them.
//!
//! It reaches Raft, the network and the time of day only through its [`ports`], so `tests/sim` runs all of it on a paused
//! clock (`docs/internals/simulation.md`).
//!
//! - [`tree`] answers reads, and [`sync`] compares with the stores for it; [`mounts`] opens those;
//! - [`change`] changes stores for clients, for [`keys`] of S3 gateways, and for [`jobs`];
//! - [`term`] starts all of that for a leader.

pub mod change;
pub mod dirty;
pub mod error;
mod event_metrics;
pub mod following;
pub mod jobs;
pub mod keys;
pub mod listing;
mod live;
pub mod metrics;
mod moments;
pub mod mounts;
pub mod pipeline;
pub mod ports;
mod single_flight;
pub mod sync;
pub mod term;
pub mod tree;
