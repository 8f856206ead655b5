//! The masters of every cluster: what they report, calls to their leaders, and probes of under
//! stores.

mod access;
pub(crate) mod calls;
mod gateway;
pub(crate) mod group;
mod locations;
pub(crate) mod monitor;
mod recovery;
