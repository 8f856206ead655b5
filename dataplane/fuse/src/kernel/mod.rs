//! What speaks to the kernel: a [`session`] reads requests in the [`protocol`], and the [`adapter`] has the file system answer
//! them. Beside that: mounting, backing files, and invalidation.

pub(crate) mod adapter;
mod ahead;
pub(crate) mod backing;
pub(crate) mod closing;
pub(crate) mod cpu_latency;
pub(crate) mod features;
pub(crate) mod invalidate;
pub mod mount;
pub(crate) mod protocol;
mod request_log;
pub(crate) mod session;
pub(crate) mod takeover;

pub use ahead::read_ahead;
pub(crate) mod walks;
