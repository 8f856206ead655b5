//! A directory of a PersistentVolumeClaim that masters and workers have mounted.

use crate::{
    events::EVENTS,
    moving,
    option::{
        COPIES, DIR_MODE, DefaultValue, FILE_MODE, FROZEN, GID, LINKS, LIVE, LOCKS, MARKERS, QUOTA,
        READERS, STRICT, SYMLINKS, StoreOption, UID, ValueType, WRITE, cache,
    },
    store::{Authority, Capabilities, StoreSpec},
};
use forebay_types::Level;

/// Where the claim is mounted.
pub const PATH: StoreOption = StoreOption::new(
    "claim_path",
    ValueType::Path,
    DefaultValue::Described("set by the operator"),
    "Directory at which masters and workers have mounted the claim",
)
.not_in_datasets()
.since(Level::V0_4);

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "pvc",
    name: "PersistentVolumeClaim",
    uri: "pvc://claim/directory",
    authority: Some(Authority {
        noun: "claim",
        punctuation: ".-",
    }),
    options: &[
        PATH,
        WRITE,
        COPIES,
        LOCKS,
        LIVE,
        LINKS,
        READERS,
        SYMLINKS,
        QUOTA,
        FILE_MODE,
        DIR_MODE,
        UID,
        GID,
        STRICT,
        MARKERS,
        FROZEN,
        EVENTS,
        moving::SECONDARY,
        moving::TO,
        moving::OLDER_THAN,
        moving::INCLUDE,
        moving::BANDWIDTH,
        moving::DELETE_SOURCE_AFTER,
        cache::QUOTA,
        cache::MIN_REPLICAS,
        cache::MAX_REPLICAS,
        cache::MEDIA,
        cache::RULES,
        cache::ROOT,
    ],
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
