//! The FUSE host over a master and a worker in memory.
#![allow(clippy::unwrap_used, reason = "tests and what supports them")]

mod fixture;
mod local;
#[path = "../../../client/tests/support/master.rs"]
#[expect(dead_code, reason = "shared with the tests of the client")]
mod master;
mod mount;
mod speed;
mod without_kernel;
