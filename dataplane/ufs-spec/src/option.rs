//! The options that several under stores share. Those that Forebay itself reads are in [`forebay_types::mount_option`].

use forebay_types::mount_option::{self, DefaultValue, StoreOption, ValueType};

/// All options of a store: its own, and then those of Forebay that apply to it.
pub(crate) fn with_mount_options(scheme: &str, own: &[StoreOption]) -> Vec<StoreOption> {
    let own = own.iter().copied();
    own.chain(mount_option::of_store(scheme)).collect()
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
    "Maximum time to compare cached metadata with the store; after that, cached metadata is served, or an error if `sync` is `always`. Listings and other strict calls wait six times as long",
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
