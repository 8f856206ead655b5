//! A directory of a PersistentVolumeClaim that masters and workers have mounted.

use crate::{
    DefaultValue, StoreOption, ValueType,
    option::with_mount_options,
    store::{Authority, Capabilities, StoreSpec},
};
use std::sync::LazyLock;

/// Where the claim is mounted.
pub const PATH: StoreOption = StoreOption::new(
    "claim_path",
    ValueType::Path,
    DefaultValue::Described("set by the operator"),
    "Directory at which masters and workers have mounted the claim",
)
.not_in_datasets();

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "pvc",
    name: "PersistentVolumeClaim",
    uri: "pvc://claim/directory",
    authority: Some(Authority {
        noun: "claim",
        punctuation: ".-",
    }),
    options: LazyLock::new(|| with_mount_options("pvc", &[PATH])),
    credentials: &[],
    federation: None,
    capabilities: Capabilities {
        datasets: true,
        any_key: false,
    },
    example: "pvc://nfs/data --option claim_path=/mnt/nfs",
};

/// The claim that a URI names, if it is one of this store.
pub fn name_in(uri: &str) -> Option<&str> {
    uri.strip_prefix("pvc://")?.split('/').next()
}
