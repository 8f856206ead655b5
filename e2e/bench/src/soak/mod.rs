//! Two clusters under pressure of eviction, readers on two nodes, and faults of everything around them: no
//! reader may see wrong bytes, miss a name, or feel a fault that concerns somebody else. Programs write in both
//! modes meanwhile, and the stores must end up with everything that was acknowledged.
//!
//! The clusters share the keeper and the FUSE host of each node, as on Kubernetes. Every dataset has a store of
//! its own, in this process, whose [`history`] is known: bytes follow from the number of a version, so readers
//! know whose bytes they got, and each answer is compared with what the store had. What a fault excuses follows
//! from the [`timeline`]; the seed decides the schedule and what readers and writers try, not how they interleave.
//! Clocks are left alone: no daemon takes an offset, and all share the machine's clock.

mod fault;
mod history;
mod ledger;
mod mapping;
mod place;
mod reader;
mod report;
mod resources;
mod run;
mod scene;
mod stage;
mod store;
mod tally;
mod timeline;

pub use fault::Kind;
pub use mapping::map_if_asked;
pub use report::Report;
pub use run::{Plan, run};
