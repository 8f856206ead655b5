//! The interfaces of the worker: for a FUSE host in the same process, for processes of the same node, and for
//! other nodes and the master.

pub mod grpc;
pub(crate) mod insight;
mod list;
pub mod local;
mod put;
mod read_stream;
pub(crate) mod reads;
pub mod socket;
mod verifier;
