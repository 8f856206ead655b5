//! The gRPC interface: generated types, and their conversions to and from `forebay-types`.

pub mod access;
pub mod attr;
pub mod convert;
mod dirty;
mod free;
mod freeze;
mod lock;
pub mod operation;
pub mod policy;
mod traffic;

/// Version 1 of the interface.
#[allow(
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated"
)]
pub mod v1 {
    tonic::include_proto!("forebay.v1");
}

/// Most calls in a `CallBatch`: the master answers them together.
pub const MAX_BATCH: usize = 1_024;

/// Largest `CallBatch`, in bytes.
pub const MAX_BATCH_BYTES: u32 = 1 << 20;

/// Most contents in the lists of a `CollectRequest`, and most garbage that the masters look up for one.
pub const MAX_COLLECTED: usize = 4_096;

pub use tonic::Status;

/// For how long a [`v1::Notice`] covers the changes of its directory.
pub const NOTICE_LASTS: std::time::Duration = std::time::Duration::from_secs(2);
/// How long a change waits for a client that does not confirm its notice.
pub const NOTICE_PATIENCE: std::time::Duration = std::time::Duration::from_millis(4_500);
