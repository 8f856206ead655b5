//! What speaks to the kernel: a [`session`] reads requests in the [`protocol`], and the [`adapter`] has the file system answer
//! them. Beside that: mounting, backing files, and invalidation.

pub(crate) mod adapter;
pub(crate) mod backing;
pub(crate) mod closing;
pub(crate) mod cpu_latency;
pub(crate) mod features;
pub(crate) mod invalidate;
mod ioctls;
pub mod mount;
pub(crate) mod protocol;
mod request_log;
pub(crate) mod session;
pub(crate) mod takeover;
pub(crate) mod walks;
pub(crate) mod watchdog;

pub use ioctls::read_ahead;
