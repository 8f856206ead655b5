//! The options that Forebay itself reads from a mount, and their values. The options of each store are in `forebay-ufs-spec`.
//!
//! An entry of the table below is all that an option needs: the stores accept it, and Datasets, `--help` and the reference
//! show it.

mod declaration;

pub use declaration::{DefaultValue, StoreOption, ValueType};

use DefaultValue::{Described, Value};
use ValueType::{Boolean, Events, Form, Mode, Number, OneOf, Quotas, Text};
use declaration::Stores::{self, Except, Only};

/// Stores whose files can change: all but repositories.
const CHANGING: Stores = Except(&["hf"]);
/// Stores that are reached through a network.
const REMOTE: Stores = Except(&["file", "pvc"]);

const TIME: ValueType = Form("time such as `0s`, `24h`, `90d`");

/// Defines a constant with the key of each option, and `ALL` with their declarations. An entry has the key, the type, the
/// default, the help text, and then calls of the methods of [`StoreOption`].
macro_rules! mount_options {
    ($($name:ident = $key:literal, $value:expr, $default:expr, $help:literal
        $(, $method:ident($($argument:expr),*))*;)*) => {
        $(#[doc = $help] pub const $name: &str = $key;)*

        static ALL: &[StoreOption] =
            &[$(StoreOption::new($key, $value, $default, $help)$(.$method($($argument),*))*),*];
    };
}

mount_options! {
    WRITE = "write", OneOf(&[WRITE_OFF, WRITE_THROUGH, WRITE_BACK]), Value(WRITE_OFF),
        "Lets programs change files. `through`: the store has a file when `close` returns; `back`: soon after",
        of(CHANGING), of_each_store(), not_in_datasets();
    COPIES = "copies", Number(1, 3), Described("2; in `forebay local` 1"),
        "With `write=back`, the number of workers that have a file when `close` returns",
        of(CHANGING), not_in_datasets();
    LOCKS = "locks", OneOf(&[LOCKS_LOCAL, LOCKS_CLUSTER]), Value(LOCKS_CLUSTER),
        "Where `flock` and `fcntl` locks count: on their node, or on all nodes",
        of(CHANGING), not_in_datasets();
    LIVE = "live", Form("at most 16 globs such as `logs/**;**/*.log`"), Described("no file"),
        "Files that are uploaded every 15 s while they change, open or not, and whose appends readers on other nodes follow",
        of(CHANGING), not_in_datasets();
    LINKS = "links", OneOf(&["off", LINKS_COPY]), Described("`copy` in table directories, else `off`"),
        "With `copy`, `link` copies a file in the store, and fails if the new name exists",
        of(CHANGING);
    READERS = "readers", OneOf(&["current", READERS_SNAPSHOT]), Value("current"),
        "With `snapshot`, a reader in a writable mount keeps the version that it has opened, and reads at the speed of the disk",
        of(CHANGING), not_in_datasets();
    SYMLINKS = "symlinks", OneOf(&[SYMLINKS_FILES, "show"]), Value("show"),
        "With `files`, read-only mounts list the file `NAME.rclonelink` instead of the symbolic link `NAME`",
        of(CHANGING);
    QUOTA = "quota", Quotas, Described("no limit"),
        "Maximum total size of the files in the mount, or in directories of it; further writes fail with `EDQUOT`",
        of(CHANGING), not_in_datasets();

    FILE_MODE = "file_mode", Mode, Described("those in a directory or HDFS, else `0644`; in pods `0644`"),
        "Permissions of all files; `0755` lets programs be started";
    DIR_MODE = "dir_mode", Mode, Described("those in a directory or HDFS, else `0755`; in pods `0755`"),
        "Permissions of all directories";
    UID = "uid", Number(0, u32::MAX), Described("the owner in a directory or HDFS, else the user of `forebay local`; in pods root"),
        "Number of the user who owns all files and directories";
    GID = "gid", Number(0, u32::MAX), Described("the group in a directory or HDFS, else that of `forebay local`; in pods root"),
        "Number of the group of all files and directories";
    ISOLATED = "isolated", Boolean, Value("false"),
        "Set by the operator from `spec.isolated` of the Dataset; has no effect without Kubernetes",
        of(REMOTE), not_in_datasets();

    RETRIES = "retries", Number(0, 100), Value("6"),
        "Maximum number of retries of a request after transient failures. If it is set, reads and uploads in mounts do not wait any longer",
        of(REMOTE), of_each_store();
    LISTING = "listing", Boolean, Value("true"),
        "`false` for a bucket whose objects may be read but not listed: files open by path, and directories cannot be read",
        of(Only(&["s3", "gs", "az"])), of_each_store();
    COMMIT = "commit", Text, Described("set by the masters"),
        "The commit that the revision had when it was mounted; to choose one, name it in the URI",
        of(Only(&["hf"])), of_each_store(), not_in_datasets();

    SYNC_REQUESTS = "sync_requests", Number(1, 1_000_000), Described("no limit"),
        "Requests per minute with which `sync: auto` compares unchanged directories; changes in those then show up after up to an hour",
        of(Except(&["hf", "file", "pvc"]));
    STRICT = "strict", OneOf(&[STRICT_AUTO, STRICT_ON, STRICT_OFF]), Value(STRICT_AUTO),
        "What the store is asked for at each call. `auto`: listings, and at gateways and in tables also missing names and markers; `on`: those everywhere",
        of(CHANGING), not_in_datasets();
    MARKERS = "markers", Form("at most 16 globs such as `**/CURRENT;models/*/latest.json`"), Described("no further file"),
        "Files that are revalidated at each open, in any directory",
        of(CHANGING), not_in_datasets();
    FROZEN = "frozen", Text, Described("not frozen"),
        "Lists a read-only mount once, and keeps those names and versions until this name changes",
        not_in_datasets();
    OPENS = "opens", OneOf(&["auto", OPENS_CHECK, OPENS_SKIP]), Value("auto"),
        "With `skip`, the kernel opens the files of a read-only mount without asking, which suits small files. `auto`: if they are frozen and mostly small";
    EVENTS = "events", Events, Described("none"),
        "Source of notifications about changes in the store; while it is healthy, `sync=auto` means one hour",
        of(CHANGING), selects_service(), not_in_datasets();

    SECONDARY = "secondary", Form("URI"), Described("none"),
        "A second store, whose objects show where this one has none; `secondary.KEY` sets its options",
        of(CHANGING), selects_service(), not_in_datasets();
    MOVE_TO = "move_to", OneOf(&["primary", "secondary"]), Described("nothing is moved"),
        "The store to which files are moved; needs `secondary` and `write`",
        of(CHANGING), not_in_datasets();
    MOVE_OLDER_THAN = "move_older_than", TIME, Described("any age"),
        "Moves only objects that were stored at least this long ago",
        of(CHANGING), not_in_datasets();
    MOVE_INCLUDE = "move_include", Form("globs such as `logs/**;*.csv`"), Described("all files"),
        "Moves only files whose path in the mount matches",
        of(CHANGING), not_in_datasets();
    MOVE_BANDWIDTH = "move_bandwidth", Form("size such as `200MiB`"), Described("no limit"),
        "Maximum number of bytes that all workers together move per second",
        of(CHANGING), not_in_datasets();
    MOVE_DELETE_SOURCE_AFTER = "move_delete_source_after", TIME, Described("never"),
        "Deletes the source this long after its copy was read back",
        of(CHANGING), not_in_datasets();

    CACHE_QUOTA = "cache_quota", Form("size such as `200GiB`"), Described("no limit"),
        "Maximum size of the cached data on each worker; beyond it, the mount's own files are evicted",
        not_in_datasets();
    CACHE_MIN_REPLICAS = "cache_min_replicas", Form("1 to 64"), Described("1"),
        "Number of workers to which every cached file is copied",
        not_in_datasets();
    CACHE_MAX_REPLICAS = "cache_max_replicas", Form("1 to 64"), Described("as many as use it often"),
        "Number of workers that keep a file; copies on others are evicted first",
        not_in_datasets();
    CACHE_MEDIA = "cache_media", Form("`MEM`, `SSD`, `HDD`, or several with commas"), Described("all"),
        "Media of the tiers that may hold files and drafts",
        not_in_datasets();
    CACHE_RULES = "cache_rules", Form("rules such as `tmp/**:admit=false;**:ttl=7d`"), Described("none"),
        "Admission, priority, prefetching and TTL by path and size; the first match applies",
        not_in_datasets();
    CACHE_ROOT = "cache_root", Form("path in the cluster's tree"), Described("the path of the mount"),
        "Directory to which `cache_rules` are relative; mounts with the same one share `cache_quota`",
        not_in_datasets();
}

/// What the names of the options and credentials of a secondary store start with.
pub const SECONDARY_PREFIX: &str = "secondary.";
/// What the keys of all options start with that move files between the two stores.
pub const MOVE_PREFIX: &str = "move_";
/// What the keys of all options start with that say how workers cache a mount.
pub const CACHE_PREFIX: &str = "cache_";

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

/// The value of [`OPENS`] with which the FUSE host answers each open.
pub const OPENS_CHECK: &str = "check";

/// The value of [`OPENS`] with which it sees none.
pub const OPENS_SKIP: &str = "skip";

/// The value of [`STRICT`] that applies it to listings, to gateways, and to table directories.
pub const STRICT_AUTO: &str = "auto";

/// The value of [`STRICT`] that applies it to all directories.
pub const STRICT_ON: &str = "on";

/// The value of [`STRICT`] with which all answers may be as old as the sync interval.
pub const STRICT_OFF: &str = "off";

/// The value of [`LINKS`] with which `link` copies a file.
pub const LINKS_COPY: &str = "copy";

/// The value of [`SYMLINKS`] with which listings have the files that hold links.
pub const SYMLINKS_FILES: &str = "files";

/// The declarations of the options that mounts of the store with this scheme have.
pub fn of_store(scheme: &str) -> impl Iterator<Item = StoreOption> {
    ALL.iter().filter_map(move |option| option.in_store(scheme))
}

/// Whether an option cannot differ between the two stores of a mount.
pub fn is_of_whole_mount(key: &str) -> bool {
    ALL.iter()
        .any(|option| option.key == key && !option.is_of_each_store)
}

/// Permissions in octal digits, such as `0755`.
pub fn parse_mode(text: &str) -> Option<u16> {
    let digits = text.bytes().all(|digit| matches!(digit, b'0'..=b'7'));
    let mode = u16::from_str_radix(text, 8).ok().filter(|_| digits)?;
    (mode <= 0o777).then_some(mode)
}
