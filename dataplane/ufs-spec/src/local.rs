//! A directory of the machine, such as a mounted NFS share.

use crate::{
    option::with_mount_options,
    store::{Capabilities, StoreSpec},
};
use std::sync::LazyLock;

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "file",
    name: "Local directory",
    uri: "file:///directory",
    authority: None,
    options: LazyLock::new(|| with_mount_options("file", &[])),
    credentials: &[],
    federation: None,
    capabilities: Capabilities {
        datasets: false,
        any_key: false,
    },
    example: "file:///mnt/nfs/data",
};
