//! What speaks to the kernel: mounting, requests and replies, backing files, and notifications.

pub(crate) mod adapter;
mod ahead;
mod attributes;
pub(crate) mod backing;
pub(crate) mod closing;
pub(crate) mod cpu_latency;
pub(crate) mod features;
mod handle;
pub(crate) mod invalidate;
mod killed;
pub mod mount;
pub(crate) mod notification;
mod reply;
pub(crate) mod takeover;

pub use ahead::read_ahead;
