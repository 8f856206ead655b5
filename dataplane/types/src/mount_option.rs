//! The keys and values of the options that Forebay itself reads from every mount.
//!
//! `forebay-ufs-spec` declares their types, defaults and help texts, with the options of the stores.

/// Permissions of all files.
pub const FILE_MODE: &str = "file_mode";
/// Permissions of all directories.
pub const DIR_MODE: &str = "dir_mode";
/// Owner of everything in the mount.
pub const UID: &str = "uid";
/// Group of everything in the mount.
pub const GID: &str = "gid";
/// Whether programs can change files.
pub const WRITE: &str = "write";
/// Redundancy of dirty files.
pub const COPIES: &str = "copies";
/// Whether file locks exclude programs on other nodes.
pub const LOCKS: &str = "locks";
/// Globs of the files that are uploaded while they are open, with `;` between them.
pub const LIVE: &str = "live";

/// Requests per minute with which `sync: auto` compares unchanged directories.
pub const SYNC_REQUESTS: &str = "sync_requests";
/// Where listings and missing names are those of the store.
pub const STRICT: &str = "strict";
/// Globs of further files that are revalidated at each open, with `;` between them.
pub const MARKERS: &str = "markers";
/// Whether the store may be listed.
pub const LISTING: &str = "listing";
/// Whether open files show later writes of the same volume.
pub const READERS: &str = "readers";
/// What `link` does.
pub const LINKS: &str = "links";
/// How read-only mounts list symbolic links.
pub const SYMLINKS: &str = "symlinks";
/// Retries of a request to the store.
pub const RETRIES: &str = "retries";
/// Limits on what programs write.
pub const QUOTA: &str = "quota";
/// Keeps data and credentials on the nodes that use them.
pub const ISOLATED: &str = "isolated";
/// Where a mount learns that its store has changed.
pub const EVENTS: &str = "events";
/// The name under which a mount keeps one listing of its store.
pub const FROZEN: &str = "frozen";
/// What the masters have resolved the revision of a repository to.
pub const COMMIT: &str = "commit";

/// URI of a second store, whose objects show where the first one has none.
pub const SECONDARY: &str = "secondary";
/// What the names of its options and credentials start with.
pub const SECONDARY_PREFIX: &str = "secondary.";

/// What the keys of all options start with that move files between the two stores.
pub const MOVE_PREFIX: &str = "move_";
/// The store that files are moved to.
pub const MOVE_TO: &str = "move_to";
/// Minimum age of the objects to move.
pub const MOVE_OLDER_THAN: &str = "move_older_than";
/// Globs on their keys, with `;` between them.
pub const MOVE_INCLUDE: &str = "move_include";
/// Limit on the bytes that are copied per second.
pub const MOVE_BANDWIDTH: &str = "move_bandwidth";
/// Time from a verified copy to the deletion of its source.
pub const MOVE_DELETE_SOURCE_AFTER: &str = "move_delete_source_after";

/// What the keys of all options start with that say how workers cache a mount.
pub const CACHE_PREFIX: &str = "cache_";
/// Limit on the cached bytes on each worker.
pub const CACHE_QUOTA: &str = "cache_quota";
/// Fewest workers that cache a file.
pub const CACHE_MIN_REPLICAS: &str = "cache_min_replicas";
/// Most workers that keep a file.
pub const CACHE_MAX_REPLICAS: &str = "cache_max_replicas";
/// Media of the tiers that may hold the files.
pub const CACHE_MEDIA: &str = "cache_media";
/// Exceptions for some of the files.
pub const CACHE_RULES: &str = "cache_rules";
/// The directory of the tree to which rules and the quota apply.
pub const CACHE_ROOT: &str = "cache_root";

/// The value of [`WRITE`] with which programs can only read.
pub const WRITE_OFF: &str = "off";

/// The value of [`WRITE`] with which the store has a file when `close` returns.
pub const WRITE_THROUGH: &str = "through";

/// The value of [`WRITE`] with which the store gets a file after `close` has returned.
pub const WRITE_BACK: &str = "back";

/// The value of [`LOCKS`] with which a lock counts on its node only.
pub const LOCKS_LOCAL: &str = "local";

/// The value of [`LOCKS`] with which a lock counts on all nodes.
pub const LOCKS_CLUSTER: &str = "cluster";

/// The value of [`READERS`] with which a reader keeps the version that it has opened.
pub const READERS_SNAPSHOT: &str = "snapshot";

/// The value of [`STRICT`] that applies it to gateways, and in mounts to table directories.
pub const STRICT_AUTO: &str = "auto";

/// The value of [`STRICT`] that applies it to all directories.
pub const STRICT_ON: &str = "on";

/// The value of [`STRICT`] with which all answers may be as old as the sync interval.
pub const STRICT_OFF: &str = "off";

/// The value of [`LINKS`] with which `link` copies a file.
pub const LINKS_COPY: &str = "copy";

/// The value of [`SYMLINKS`] with which listings have links.
pub const SYMLINKS_SHOW: &str = "show";

/// Whether an option cannot differ between the two stores of a mount.
pub fn is_of_whole_mount(key: &str) -> bool {
    [
        FILE_MODE,
        DIR_MODE,
        UID,
        GID,
        COPIES,
        LOCKS,
        LIVE,
        LINKS,
        READERS,
        SYMLINKS,
        QUOTA,
        ISOLATED,
        EVENTS,
        FROZEN,
        SECONDARY,
        SYNC_REQUESTS,
        STRICT,
        MARKERS,
    ]
    .contains(&key)
        || key.starts_with(CACHE_PREFIX)
        || key.starts_with(MOVE_PREFIX)
}

/// Permissions in octal digits, such as `0755`.
pub fn parse_mode(text: &str) -> Option<u16> {
    let digits = text.bytes().all(|digit| matches!(digit, b'0'..=b'7'));
    let mode = u16::from_str_radix(text, 8).ok().filter(|_| digits)?;
    (mode <= 0o777).then_some(mode)
}
