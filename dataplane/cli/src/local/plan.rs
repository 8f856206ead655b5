//! The settings of `forebay local`, from its command line, its configuration file and the defaults.

use super::background::Background;
use crate::{
    args::{LocalArgs, RestoreArgs},
    default_dir,
    failure::Failure,
    home, mount_arg, tier_arg,
    webhook::Webhook,
};
use forebay_config::{Eviction, MasterConfig, ScrubConfig, TierSpec};
use forebay_service::config;
use forebay_types::{Address, ByteSize, MountSpec, mount_option::COPIES};
use serde::Deserialize;
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

const DEFAULT_MEMORY: u64 = 512 << 20;
/// Holds the write buffers of RocksDB and one fill.
const MIN_MEMORY: u64 = 64 << 20;

/// The file given by `--config`. Its keys have the meaning of the command line options.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LocalConfig {
    /// Empty directory to mount on. Required unless the command line names one, or `s3` is set.
    mount_point: Option<PathBuf>,
    /// Under stores to mount. Required unless the command line names some, which replace these.
    #[serde(deserialize_with = "forebay_config::mounts")]
    mounts: Vec<MountSpec>,
    /// Directory for metadata and cache. Absent: below `~/.cache/forebay`, or `~/.local/state/forebay` if a mount is writable.
    data_dir: Option<PathBuf>,
    /// Cache tiers. Absent: one in `data_dir`, with half of the free disk and at most 64GiB.
    tiers: Vec<TierSpec>,
    /// Memory budget for metadata and read-ahead. Absent: 512MiB.
    memory: Option<ByteSize>,
    /// Address on which `/metrics`, `/healthz` and `/readyz` are served. Absent: not served.
    http: Option<SocketAddr>,
    /// Address on which the S3 protocol is served. Absent: not served.
    s3: Option<SocketAddr>,
    /// Address on which mounts with `events=webhook` receive events. Absent: not served.
    webhook_listen: Option<SocketAddr>,
    /// File with the token that senders of events must show. Absent: `FOREBAY_WEBHOOK_TOKEN`.
    webhook_token_file: Option<PathBuf>,
    /// Allow other users to access the mount.
    allow_other: bool,
    /// In a virtual machine, keep idle cores from halting while many requests arrive. Needs root.
    keep_cores_awake: bool,
    /// Eviction policy.
    eviction: Eviction,
    /// Regular check of all cached pages.
    scrub: ScrubConfig,
}

/// The settings after merging command line, file and defaults.
pub(super) struct Plan {
    /// Set by `forebay mount`.
    pub(super) background: Option<Background>,
    pub(super) webhook: Option<Arc<Webhook>>,
    pub(super) mount_point: Option<PathBuf>,
    pub(super) s3: Option<SocketAddr>,
    pub(super) mounts: Vec<MountSpec>,
    pub(super) data_dir: PathBuf,
    pub(super) tiers: Vec<TierSpec>,
    pub(super) memory: u64,
    pub(super) http: Option<SocketAddr>,
    pub(super) allow_other: bool,
    pub(super) keep_cores_awake: bool,
    pub(super) eviction: Eviction,
    pub(super) scrub: ScrubConfig,
}

impl Plan {
    /// The command line overrides the file, and the file overrides the defaults.
    pub(super) fn of(mut args: LocalArgs) -> Result<Plan, Failure> {
        let file: LocalConfig = match &args.config {
            Some(path) => config::load(Some(path))?,
            None => LocalConfig::default(),
        };
        let s3 = args.s3.or(file.s3);
        let is_store = |first: &mut PathBuf| {
            let text = first.to_string_lossy();
            let is_alone = args.mounts.uris.is_empty() && file.mounts.is_empty();
            s3.is_some()
                && (is_alone || text.contains("://") || (text.contains('=') && !first.exists()))
        };
        if let Some(store) = args.mount_point.take_if(is_store) {
            args.mounts
                .uris
                .insert(0, store.to_string_lossy().into_owned());
        }
        let mount_point = args.mount_point.or(file.mount_point);
        let mount_point = mount_point
            .as_deref()
            .map(|given| absolute_mount_point(given, args.mounts.uris.last()))
            .transpose()?;
        if mount_point.is_none() && s3.is_none() {
            return Err(Failure::usage(
                "no mount point given: add it to the command line, \
             or set 'mount_point' in the configuration file",
            ));
        }
        let mut mounts = if args.mounts.uris.is_empty() {
            mount_arg::with_options(file.mounts, &args.mounts.options)?
        } else {
            mount_arg::mounts(&args.mounts)?
        };
        for mount in mounts.iter_mut().filter(|mount| mount.has_dirty_files()) {
            mount
                .options
                .entry(COPIES.to_owned())
                .or_insert_with(|| "1".to_owned());
        }
        if mounts.is_empty() {
            return Err(Failure::usage(
                "nothing to mount: add a URI such as s3://bucket/prefix or a directory",
            ));
        }
        let data_dir = data_dir(
            args.data_dir.or(file.data_dir),
            mount_point.as_deref(),
            &mounts,
        )?;
        let mut tiers = args
            .tiers
            .iter()
            .map(|t| tier_arg::parse(t))
            .collect::<Result<Vec<_>, _>>()?;
        if tiers.is_empty() {
            tiers = file.tiers;
        }
        for tier in &mut tiers {
            tier.dir = home::expand(&tier.dir);
        }
        let memory = args
            .memory
            .or(file.memory)
            .map_or(DEFAULT_MEMORY, |size| size.0);
        if memory < MIN_MEMORY {
            return Err(Failure::usage(format!(
                "memory of {} is too small: use at least {}",
                ByteSize(memory),
                ByteSize(MIN_MEMORY)
            )));
        }
        let listen = args.webhook_listen.or(file.webhook_listen);
        let token_file = args.webhook_token_file.or(file.webhook_token_file);
        let token_file = token_file.as_deref().map(home::expand);
        Ok(Plan {
            background: None,
            webhook: Webhook::plan(listen, token_file, &mounts)?,
            mount_point,
            s3,
            mounts,
            data_dir,
            tiers,
            memory,
            http: args.http.or(file.http),
            allow_other: args.allow_other || file.allow_other,
            keep_cores_awake: args.keep_cores_awake || file.keep_cores_awake,
            eviction: file.eviction,
            scrub: file.scrub,
        })
    }
}

fn absolute_mount_point(given: &Path, last_store: Option<&String>) -> Result<PathBuf, Failure> {
    if given.to_string_lossy().contains("://") {
        let dir = last_store.filter(|it| !it.contains("://"));
        return Err(Failure::usage(format!(
            "{0} is no mount point: name the directory to mount on first, as in '{1} {0}'",
            given.display(),
            dir.map_or("DIR", String::as_str)
        )));
    }
    std::path::absolute(home::expand(given))
        .map_err(|error| Failure::usage(format!("invalid mount point: {error}")))
}

fn data_dir(
    given: Option<PathBuf>,
    mount_point: Option<&Path>,
    mounts: &[MountSpec],
) -> Result<PathBuf, Failure> {
    if let Some(dir) = given {
        return std::path::absolute(home::expand(&dir))
            .map_err(|error| Failure::usage(format!("invalid data directory: {error}")));
    }
    let dir = match mount_point {
        Some(mount_point) => default_dir::of(mount_point)?,
        None => default_dir::of_mounts(mounts)?,
    };
    if mounts.iter().any(|it| it.is_writable() || it.is_scratch()) {
        return default_dir::for_writing(dir);
    }
    Ok(dir)
}

/// The master of a `forebay local` with that much memory in all.
pub(super) fn master_config(
    data_dir: &Path,
    socket: PathBuf,
    mounts: Vec<MountSpec>,
    memory: u64,
) -> MasterConfig {
    MasterConfig {
        data_dir: data_dir.join("master"),
        listen: Address::Unix(socket),
        id: 1,
        peers: Vec::new(),
        join: Vec::new(),
        cluster: None,
        lock_timeout_seconds: None,
        http: None,
        mounts,
        seal_key: None,
        insecure: false,
        tls: None,
        memory: ByteSize(memory / 4),
    }
}

/// The data directory that `forebay local` uses with the same arguments, and its master.
pub(crate) fn to_restore(args: &RestoreArgs) -> Result<(PathBuf, MasterConfig), Failure> {
    let file: LocalConfig = match &args.config {
        Some(path) => config::load(Some(path))?,
        None => LocalConfig::default(),
    };
    let mount_point = args.mount_point.clone().or(file.mount_point);
    let mount_point = mount_point
        .map(|given| absolute_mount_point(&given, None))
        .transpose()?;
    let mounts = mount_arg::with_options(file.mounts, &[])?;
    let given = args.data_dir.clone().or(file.data_dir);
    if given.is_none() && mount_point.is_none() && file.s3.is_none() {
        return Err(Failure::usage(
            "no mount point given: add it to the command line, or use --data-dir",
        ));
    }
    let data_dir = data_dir(given, mount_point.as_deref(), &mounts)?;
    // Nothing listens during a restore.
    let master = master_config(&data_dir, PathBuf::new(), Vec::new(), DEFAULT_MEMORY);
    Ok((data_dir, master))
}
