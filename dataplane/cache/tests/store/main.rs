//! The page store against real directories.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]
#![expect(clippy::single_range_in_vec_init, reason = "lists of ranges are meant")]

mod bounds;
mod conformance;
mod crash;
mod fault;
mod fixture;
mod group_commit;
mod lazy;
mod model;
mod pieces;
mod proof;
mod readers;
mod rules;
mod speed;
mod tiers;
