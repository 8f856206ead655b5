//! The tree of a cluster, its comparison with the under stores, and every change that the leader makes to them.
//!
//! It reaches Raft, the network and the time of day only through its [`ports`], so `tests/sim` runs all of it on a paused
//! clock (`docs/internals/simulation.md`).
//!
//! - [`tree`] answers reads, and [`sync`] compares with the stores for it; [`mounts`] opens those;
//! - [`change`] changes stores for clients, for [`keys`] of S3 gateways, and for [`jobs`];
//! - [`term`] starts all of that for a leader.
//!
//! No module uses one that uses it: `mounts`, `sync`, `tree`, `change`, `keys` and `jobs`, and `term` build on each other in this
//! order.

mod arrays;
pub mod change;
pub mod conflicts;
pub mod error;
pub mod following;
pub mod jobs;
pub mod keys;
pub mod listing;
mod live;
pub mod metrics;
mod moments;
pub mod mounts;
pub mod paths;
pub mod pipeline;
pub mod ports;
pub mod reserved;
pub mod seen;
mod single_flight;
pub mod start;
pub mod stores;
pub mod sync;
pub mod term;
pub mod tree;
