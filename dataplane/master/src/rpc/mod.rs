//! The gRPC services and the server that they run in. They translate requests and count them; the work is
//! done elsewhere.

pub(crate) mod admin;
mod backup;
mod calls;
pub(crate) mod healing;
mod held;
pub(crate) mod hello;
mod insight;
mod keys;
mod leader_hint;
mod listing;
mod load;
mod locations;
mod locks;
pub(crate) mod metadata;
mod mount;
mod opens;
mod problems;
pub(crate) mod raft;
mod reads;
pub(crate) mod recovery;
pub(crate) mod registry;
mod scratch;
pub(crate) mod server;
pub(crate) mod write_back;

use futures::stream::BoxStream;
use std::time::Duration;
use tonic::Status;

/// A streamed answer.
pub(crate) type Answer<T> = BoxStream<'static, Result<T, Status>>;

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}
