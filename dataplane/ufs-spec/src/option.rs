//! Options of under stores, and those that several stores share.

use forebay_types::{
    Level,
    mount_option::{
        self, LOCKS_CLUSTER, LOCKS_LOCAL, STRICT_AUTO, STRICT_OFF, STRICT_ON, WRITE_BACK,
        WRITE_OFF, WRITE_THROUGH,
    },
};

/// An option of an under store.
#[derive(Clone, Copy, Debug)]
pub struct StoreOption {
    /// Its name, such as `path_style`.
    pub key: &'static str,
    /// The values that it takes.
    pub value: ValueType,
    /// What applies if it is not set.
    pub default: DefaultValue,
    /// What it does, in one line.
    pub help: &'static str,
    /// Whether it decides to which service credentials are sent.
    pub selects_service: bool,
    /// Whether a Dataset can set it.
    pub datasets: bool,
    /// The feature level that a cluster needs for it.
    pub level: Level,
}

/// The values that an option takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueType {
    /// Letters, digits, `.`, `_` and `-`.
    Text,
    /// The name of a cloud resource, such as an ARN: text with `:`, `/`, `@`, `+`, `=` and `,`.
    Resource,
    /// `http://` or `https://`.
    Url,
    /// A file.
    Path,
    /// `true` or `false`.
    Boolean,
    /// A number between two others, both included.
    Number(u32, u32),
    /// A time such as `500ms`, `10s` or `2m`.
    Duration,
    /// Permissions as `chmod` takes them, in octal digits.
    Mode,
    /// Sizes for a mount and its directories, such as `1TiB,team=100GiB`.
    Quotas,
    /// An [`EventSource`](crate::EventSource).
    Events,
    /// What `forebay_types` reads, with a description of its form.
    Form(&'static str),
    /// One of these words.
    OneOf(&'static [&'static str]),
}

/// What applies if an option is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefaultValue {
    /// This value.
    Value(&'static str),
    /// What the store finds elsewhere, as the documentation describes it.
    Described(&'static str),
}

impl StoreOption {
    /// An option that a Dataset can set, too.
    pub const fn new(
        key: &'static str,
        value: ValueType,
        default: DefaultValue,
        help: &'static str,
    ) -> StoreOption {
        StoreOption {
            key,
            value,
            default,
            help,
            selects_service: false,
            datasets: true,
            level: Level::BASE,
        }
    }

    /// The same, but unknown to versions below this feature level.
    #[must_use]
    pub const fn since(self, level: Level) -> StoreOption {
        StoreOption { level, ..self }
    }

    /// The same, deciding to which service credentials are sent.
    #[must_use]
    pub const fn selects_service(self) -> StoreOption {
        StoreOption {
            selects_service: true,
            ..self
        }
    }

    /// The same, but not for Datasets.
    #[must_use]
    pub const fn not_in_datasets(self) -> StoreOption {
        StoreOption {
            datasets: false,
            ..self
        }
    }
}

/// URL of the service, with what applies if it is not set.
pub(crate) const fn endpoint(default: &'static str) -> StoreOption {
    StoreOption::new(
        "endpoint",
        ValueType::Url,
        DefaultValue::Described(default),
        "URL of the service without the bucket, such as `https://host:port`",
    )
    .selects_service()
}

/// Sends requests without credentials.
pub const ANONYMOUS: StoreOption = StoreOption::new(
    "anonymous",
    ValueType::Boolean,
    DefaultValue::Value("false"),
    "`true` sends unsigned requests, for public buckets",
);

pub(crate) const LISTING: StoreOption = StoreOption::new(
    mount_option::LISTING,
    ValueType::Boolean,
    DefaultValue::Value("true"),
    "`false` for a bucket whose objects may be read but not listed: files open by path, and directories cannot be read",
);

/// Certificates of a private authority come from a file here, and from the Secret in a Dataset.
pub(crate) const CA_FILE: StoreOption = StoreOption::new(
    "ca_file",
    ValueType::Path,
    DefaultValue::Described("the certificate authorities of the system, or `SSL_CERT_FILE`"),
    "File with further trusted certificates, in PEM format",
)
.not_in_datasets();

pub(crate) const CONNECT_TIMEOUT: StoreOption = StoreOption::new(
    "connect_timeout",
    ValueType::Duration,
    DefaultValue::Value("5s"),
    "Maximum time to connect, including TLS",
);

pub(crate) const REQUEST_TIMEOUT: StoreOption = StoreOption::new(
    "request_timeout",
    ValueType::Duration,
    DefaultValue::Value("15s"),
    "Maximum time to wait for a response",
);

/// How long a comparison of metadata waits for the store. The masters read it for every mount.
pub const SYNC_TIMEOUT: StoreOption = StoreOption::new(
    "sync_timeout",
    ValueType::Duration,
    DefaultValue::Value("5s"),
    "Maximum time to compare cached metadata with the store; after that, cached metadata is served, or an error if `sync` is `always`",
);

pub(crate) const RETRIES: StoreOption = StoreOption::new(
    mount_option::RETRIES,
    ValueType::Number(0, 100),
    DefaultValue::Value("6"),
    "Maximum number of retries of a request after transient failures. If it is set, reads and uploads in mounts do not wait any longer",
);

pub(crate) const IDLE_TIMEOUT: StoreOption = StoreOption::new(
    "idle_timeout",
    ValueType::Duration,
    DefaultValue::Value("10s"),
    "Maximum pause within a response before the rest is requested again",
);

pub(crate) const CONNECTIONS: StoreOption = StoreOption::new(
    "connections",
    ValueType::Number(1, 10_000),
    DefaultValue::Value("256"),
    "Maximum number of concurrent requests per process and mount",
);

pub(crate) const LIST_PARALLEL: StoreOption = StoreOption::new(
    "list_parallel",
    ValueType::Number(1, 256),
    DefaultValue::Value("16"),
    "Maximum number of concurrent requests to list a large directory; `1` lists it sequentially",
);

pub(crate) const RETRY_BUDGET: StoreOption = StoreOption::new(
    "retry_budget",
    ValueType::Number(0, 1_000_000),
    DefaultValue::Value("100"),
    "Number of retries that a mount can make in a row; ten successful requests restore one",
);

/// Permissions of all files of a mount. The masters read this option and the next three.
pub const FILE_MODE: StoreOption = StoreOption::new(
    mount_option::FILE_MODE,
    ValueType::Mode,
    DefaultValue::Value("0644"),
    "Permissions of all files; `0755` lets programs be started",
);

/// Permissions of all directories of a mount.
pub const DIR_MODE: StoreOption = StoreOption::new(
    mount_option::DIR_MODE,
    ValueType::Mode,
    DefaultValue::Value("0755"),
    "Permissions of all directories",
);

/// Owner of everything in a mount.
pub const UID: StoreOption = StoreOption::new(
    mount_option::UID,
    ValueType::Number(0, u32::MAX),
    DefaultValue::Described("the user of `forebay local`; in pods root"),
    "Number of the user who owns all files and directories",
);

/// Group of everything in a mount.
pub const GID: StoreOption = StoreOption::new(
    mount_option::GID,
    ValueType::Number(0, u32::MAX),
    DefaultValue::Described("the group of `forebay local`; in pods root"),
    "Number of the group of all files and directories",
);

/// Whether programs can change files. Masters and workers read it.
pub const WRITE: StoreOption = StoreOption::new(
    mount_option::WRITE,
    ValueType::OneOf(&[WRITE_OFF, WRITE_THROUGH, WRITE_BACK]),
    DefaultValue::Value(WRITE_OFF),
    "Lets programs change files. `through`: the store has a file when `close` returns; `back`: soon after",
)
.not_in_datasets();

/// Redundancy of dirty files. Workers read it.
pub const COPIES: StoreOption = StoreOption::new(
    mount_option::COPIES,
    ValueType::Number(1, 3),
    DefaultValue::Described("2; in `forebay local` 1"),
    "With `write=back`, the number of workers that have a file when `close` returns",
)
.not_in_datasets();

/// Whether file locks exclude programs on other nodes. Masters read it.
pub const LOCKS: StoreOption = StoreOption::new(
    mount_option::LOCKS,
    ValueType::OneOf(&[LOCKS_LOCAL, LOCKS_CLUSTER]),
    DefaultValue::Value(LOCKS_LOCAL),
    "Where `flock` and `fcntl` locks count: on their node, or on all nodes. `cluster` needs `write`, and a store that enforces conditional uploads",
)
.not_in_datasets()
.since(Level::V0_3);

/// What readers see of later writes. Masters read it.
pub const READERS: StoreOption = StoreOption::new(mount_option::READERS, ValueType::OneOf(&["current", mount_option::READERS_SNAPSHOT]), DefaultValue::Value("current"),
"With `snapshot`, a reader in a writable mount keeps the version that it has opened, and reads at the speed of the disk. Not with `locks=cluster`").not_in_datasets().since(Level::V0_4);

/// Logs. Masters and workers read it.
pub const LIVE: StoreOption = StoreOption::new(
    mount_option::LIVE,
    ValueType::Form("at most 16 globs such as `logs/**;**/*.log`"),
    DefaultValue::Described("no file"),
    "Files that are uploaded every 15 s while they change, open or not, and whose appends readers on other nodes follow",
)
.not_in_datasets()
.since(Level::V0_4);

pub(crate) const SYNC_REQUESTS: StoreOption = StoreOption::new(mount_option::SYNC_REQUESTS, ValueType::Number(1, 1_000_000), DefaultValue::Described("no limit"),
"Requests per minute with which `sync: auto` compares unchanged directories; changes in those then show up after up to an hour").since(Level::V0_4);

/// Strict metadata. Masters read it.
pub(crate) const STRICT: StoreOption = StoreOption::new(
    mount_option::STRICT,
    ValueType::OneOf(&[STRICT_AUTO, STRICT_ON, STRICT_OFF]),
    DefaultValue::Value(STRICT_AUTO),
    "Where listings, missing names and markers are those of the store: `auto` at gateways and in table directories, `on` everywhere",
)
.not_in_datasets()
.since(Level::V0_5);

/// Further markers of strict metadata. Masters read it.
pub(crate) const MARKERS: StoreOption = StoreOption::new(
    mount_option::MARKERS,
    ValueType::Form("at most 16 globs such as `**/CURRENT;models/*/latest.json`"),
    DefaultValue::Described("no further file"),
    "Files that are revalidated at each open, in any directory",
)
.not_in_datasets()
.since(Level::V0_5);

pub(crate) const LINKS: StoreOption = StoreOption::new(
    mount_option::LINKS,
    ValueType::OneOf(&["off", mount_option::LINKS_COPY]),
    DefaultValue::Described("`copy` in table directories, else `off`"),
    "With `copy`, `link` copies a file in the store, and fails if the new name exists",
)
.since(Level::V0_4);

pub(crate) const SYMLINKS: StoreOption = StoreOption::new(
    mount_option::SYMLINKS,
    ValueType::OneOf(&["files", mount_option::SYMLINKS_SHOW]),
    DefaultValue::Value("files"),
    "With `show`, read-only mounts list a symbolic link as `NAME` instead of the file `NAME.rclonelink`",
)
.since(Level::V0_4);

pub(crate) const FROZEN: StoreOption = StoreOption::new(
    mount_option::FROZEN,
    ValueType::Text,
    DefaultValue::Described("not frozen"),
    "Lists a read-only mount once, and keeps those names and versions until this name changes",
)
.not_in_datasets()
.since(Level::V0_4);

/// Limits on what programs write. Masters read it.
pub const QUOTA: StoreOption = StoreOption::new(
    mount_option::QUOTA,
    ValueType::Quotas,
    DefaultValue::Described("no limit"),
    "Maximum total size of the files in the mount, or in directories of it; further writes fail with `EDQUOT`",
)
.not_in_datasets();

/// An option that sets a property of the objects that a mount stores.
pub(crate) const fn of_new_objects(
    key: &'static str,
    value: ValueType,
    help: &'static str,
) -> StoreOption {
    StoreOption::new(
        key,
        value,
        DefaultValue::Described("that of the bucket"),
        help,
    )
    .since(Level::V0_3)
}

pub(crate) const STORAGE_CLASS: StoreOption = of_new_objects(
    "storage_class",
    ValueType::Text,
    "Storage class of new objects, such as `STANDARD_IA` or `NEARLINE`; in Azure the access tier, such as `Cool`",
);

pub(crate) const ACL: StoreOption = of_new_objects(
    "acl",
    ValueType::Text,
    "Canned ACL of uploads and copies, such as `bucket-owner-full-control`",
);

/// Limits the addresses to which a mount connects.
pub const NETWORKS: StoreOption = StoreOption::new(
    "networks",
    ValueType::Resource,
    DefaultValue::Described("all but link-local addresses and metadata services"),
    "Where the store may be: `public`, `private`, address ranges and host names, with commas",
)
.not_in_datasets();

/// An option that names the cloud identity of a ServiceAccount.
pub(crate) const fn identity(
    key: &'static str,
    value: ValueType,
    help: &'static str,
) -> StoreOption {
    StoreOption::new(key, value, DefaultValue::Described("none"), help).selects_service()
}

pub(crate) const TOKEN_ENDPOINT: StoreOption = StoreOption::new(
    "token_endpoint",
    ValueType::Url,
    DefaultValue::Described("that of the cloud"),
    "With a ServiceAccount: URL of the service that exchanges its token, such as `https://host:port`",
)
.selects_service();

/// Keeps data and credentials on the nodes that use them. Masters with an access policy read it.
pub const ISOLATED: StoreOption = StoreOption::new(
    mount_option::ISOLATED,
    ValueType::Boolean,
    DefaultValue::Value("false"),
    "Set by the operator from `spec.isolated` of the Dataset; has no effect without Kubernetes",
)
.not_in_datasets();

const fn caching(
    key: &'static str,
    form: &'static str,
    default: &'static str,
    help: &'static str,
) -> StoreOption {
    let default = DefaultValue::Described(default);
    StoreOption::new(key, ValueType::Form(form), default, help)
        .since(Level::V0_3)
        .not_in_datasets()
}

/// The options of every store that say how workers cache it. A Dataset has them in `spec.cache`.
pub(crate) mod cache {
    use super::{StoreOption, caching, mount_option};

    pub(crate) const QUOTA: StoreOption = caching(
        mount_option::CACHE_QUOTA,
        "size such as `200GiB`",
        "no limit",
        "Maximum size of the cached data on each worker; beyond it, the mount's own files are evicted",
    );
    pub(crate) const MIN_REPLICAS: StoreOption = caching(
        mount_option::CACHE_MIN_REPLICAS,
        "1 to 64",
        "1",
        "Number of workers to which every cached file is copied",
    );
    pub(crate) const MAX_REPLICAS: StoreOption = caching(
        mount_option::CACHE_MAX_REPLICAS,
        "1 to 64",
        "as many as use it often",
        "Number of workers that keep a file; copies on others are evicted first",
    );
    pub(crate) const MEDIA: StoreOption = caching(
        mount_option::CACHE_MEDIA,
        "`MEM`, `SSD`, `HDD`, or several with commas",
        "all",
        "Media of the tiers that may hold files and drafts",
    );
    pub(crate) const RULES: StoreOption = caching(
        mount_option::CACHE_RULES,
        "rules such as `tmp/**:admit=false;**:ttl=7d`",
        "none",
        "Admission, priority, prefetching and TTL by path and size; the first match applies",
    );
    pub(crate) const ROOT: StoreOption = caching(
        mount_option::CACHE_ROOT,
        "path in the cluster's tree",
        "the path of the mount",
        "Directory to which `cache_rules` are relative; mounts with the same one share `cache_quota`",
    );
}
