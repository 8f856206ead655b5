//! The FUSE protocol, version 7.40: the messages of `/dev/fuse`, without their meaning (decision 32).
//!
//! The source is `include/uapi/linux/fuse.h` of Linux. Kernels since 4.20 (version 7.28) have the same layouts.

pub(crate) mod abi;
pub(crate) mod init;
pub(crate) mod notification;
pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod splice;
#[cfg(test)]
pub(crate) mod tests;
