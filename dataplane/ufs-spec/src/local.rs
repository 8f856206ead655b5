//! A directory of the machine, such as a mounted NFS share.

use crate::{
    events::EVENTS,
    moving,
    option::{
        COPIES, DIR_MODE, FILE_MODE, FROZEN, GID, LINKS, LIVE, LOCKS, MARKERS, QUOTA, READERS,
        STRICT, SYMLINKS, UID, WRITE, cache,
    },
    store::{Capabilities, StoreSpec},
};

/// The declaration.
pub static STORE: StoreSpec = StoreSpec {
    scheme: "file",
    name: "Local directory",
    uri: "file:///directory",
    authority: None,
    options: &[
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
        datasets: false,
        any_key: false,
    },
    example: "file:///mnt/nfs/data",
};
