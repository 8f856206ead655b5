//! `forebay local`: master, worker, FUSE host and S3 gateway in one process, with the same code as the daemons.

use crate::{
    args::LocalArgs,
    default_dir,
    failure::Failure,
    freezing::await_frozen,
    mount_arg,
    process::{init, print_ready},
    signal::StopSignals,
    tier_arg,
    webhook::Webhook,
};
use forebay_config::{
    Eviction, FuseConfig, GatewayConfig, MasterConfig, ScrubConfig, TierSpec, WorkerConfig,
};
use forebay_fuse::FuseHost;
use forebay_gateway::{Gateway, KeyFile};
use forebay_master::Master;
use forebay_rpc::{Dialer, unix::MAX_PATH};
use forebay_service::{Shutdown, config, data_dir::DataDir, http};
use forebay_types::{Address, ByteSize, MountSpec, mount_option::COPIES};
use forebay_vfs::NodeWorker;
use forebay_worker::Worker;
use futures::future::OptionFuture;
use prometheus_client::registry::Registry;
use serde::Deserialize;
use std::{
    env, fs,
    io::{self, Write as _},
    net::SocketAddr,
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::time::timeout;

const DEFAULT_MEMORY: u64 = 512 << 20;
/// Holds the write buffers of RocksDB and one fill.
const MIN_MEMORY: u64 = 64 << 20;
const MAX_SOCKET_DIR_LEN: usize = MAX_PATH - "/master.sock".len();

/// The file given by `--config`. Its keys have the meaning of the command line options.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct LocalConfig {
    /// Empty directory to mount on. Required unless the command line names one, or `s3` is set.
    mount_point: Option<PathBuf>,
    /// Under stores to mount. Required unless the command line names some, which replace these.
    #[serde(deserialize_with = "forebay_config::mounts")]
    mounts: Vec<MountSpec>,
    /// Directory for metadata and cache. Absent: below `~/.cache/forebay`.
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
struct Plan {
    webhook: Option<Arc<Webhook>>,
    mount_point: Option<PathBuf>,
    s3: Option<SocketAddr>,
    mounts: Vec<MountSpec>,
    data_dir: PathBuf,
    tiers: Vec<TierSpec>,
    memory: u64,
    http: Option<SocketAddr>,
    allow_other: bool,
    keep_cores_awake: bool,
    eviction: Eviction,
    scrub: ScrubConfig,
}

/// Serves until a signal arrives or the file system is unmounted.
pub(crate) async fn run(dialer: &Dialer, args: LocalArgs) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    let mut registry = init();
    let mut plan = plan(args)?;
    if let Some(mount_point) = &plan.mount_point {
        forebay_fuse::mount::check(mount_point)?;
    }
    let (data_dir, ()) = DataDir::open_checked(&plan.data_dir, "local", || {
        DataDir::check(&plan.data_dir.join("worker"), "worker")?;
        Master::check(&plan.data_dir.join("master"))
    })?;
    if plan.tiers.is_empty() {
        plan.tiers
            .push(tier_arg::default_tier(&plan.data_dir.join("cache"))?);
    }
    let sockets = SocketDir::create(data_dir.path())?;
    let shutdown = Shutdown::new();
    let master = MasterConfig {
        data_dir: plan.data_dir.join("master"),
        listen: Address::Unix(sockets.dir.join("master.sock")),
        id: 1,
        peers: Vec::new(),
        join: Vec::new(),
        cluster: None,
        lock_timeout_seconds: None,
        http: None,
        mounts: plan.mounts.clone(),
        seal_key: None,
        insecure: false,
        tls: None,
        memory: ByteSize(plan.memory / 4),
    };
    let master = tokio::select! {
        master = Master::start(master, dialer, &mut registry, &shutdown) => master,
        () = stop.wait() => return Ok(()),
    };
    // From here on, an error must not skip the orderly shutdown.
    let master = match master {
        Ok(master) => master,
        Err(error) => {
            shutdown.finish().await;
            return Err(error.into());
        }
    };
    let served = serve(
        &plan, &sockets, &master, dialer, registry, &shutdown, &mut stop,
    )
    .await;
    master.record_usage().await;
    shutdown.finish().await;
    master.close().await;
    served
}

async fn serve(
    plan: &Plan,
    sockets: &SocketDir,
    master: &Master,
    dialer: &Dialer,
    mut registry: Registry,
    shutdown: &Shutdown,
    stop: &mut StopSignals,
) -> Result<(), Failure> {
    if let Some(webhook) = plan.webhook.clone() {
        let leader = forebay_client::Master::new(dialer, master.address());
        webhook.serve(leader, shutdown).await?;
    }
    let starting = start(plan, sockets, master, dialer, &mut registry, shutdown);
    let (_worker, host, gateway) = tokio::select! {
        started = starting => started?,
        () = stop.wait() => return Ok(()),
    };
    if let Some(listen) = plan.http {
        let serving = shutdown.clone();
        let readiness: http::Readiness =
            Arc::new(move || serving.has_begun().then(|| "stopping".to_owned()));
        http::serve(listen, Arc::new(registry), readiness, shutdown).await?;
    }
    let mut endpoint = String::new();
    if let Some(gateway) = &gateway {
        endpoint = format!("http://{}", gateway.address());
        let key = gateway.key().map(KeyFile::variables).unwrap_or_default();
        // If the reader is gone, it keeps running.
        let _ = writeln!(io::stdout(), "{key}AWS_ENDPOINT_URL_S3={endpoint}");
    }
    print_ready(
        &plan
            .mount_point
            .as_ref()
            .map_or(endpoint, |at| at.display().to_string()),
    );
    let mut stopped = tokio::select! {
        stopped = stop.wait_or(shutdown) => stopped,
        Some(()) = OptionFuture::from(host.as_ref().map(FuseHost::ended)) => {
            tracing::info!("another process unmounted the file system");
            Ok(())
        }
    };
    if let Some(gateway) = &gateway {
        tokio::select! {
            () = gateway.drain() => {}
            () = stop.wait() => {}
        }
    }
    let Some(mut host) = host else { return stopped };
    if stopped.is_ok() {
        finish_renames(plan, &host, stop).await;
        stopped = finish_write_back(&mut host, stop).await;
    }
    host.unmount().await?;
    stopped
}

/// Waits until the under stores have followed the renames of directories. The next signal leaves that to the next start.
async fn finish_renames(plan: &Plan, host: &FuseHost, stop: &mut StopSignals) {
    let namespace = host.fs().namespace();
    let mut renamed = pin!(async {
        for mount in plan.mounts.iter().filter(|mount| mount.is_writable()) {
            let top = namespace.resolve(&mount.path.clone().into()).await?;
            namespace.await_renames(top.attr.ino).await?;
        }
        forebay_client::Result::Ok(())
    });
    let waited = async {
        if let Ok(renamed) = timeout(Duration::from_secs(1), &mut renamed).await {
            return renamed.is_ok();
        }
        tracing::info!(
            "renaming a directory in the under store; interrupt again to leave it to the next start"
        );
        renamed.await.is_ok()
    };
    let is_done = tokio::select! {
        is_done = waited => is_done,
        () = stop.wait() => false,
    };
    if !is_done {
        tracing::warn!(
            "the under store has not finished renaming a directory: the next start goes on with it"
        );
    }
}

/// Stores what programs have written to mounts with `write=back`. The next signal leaves that to the next start.
/// Fails if files are left, because a script may delete the cache after a success.
async fn finish_write_back(host: &mut FuseHost, stop: &mut StopSignals) -> Result<(), Failure> {
    // What is open is in the cache then, too.
    host.fs().volume().save_all().await;
    let files = host.fs().volume().dirty_files();
    if files == 0 {
        return Ok(());
    }
    tracing::info!(
        files,
        "storing what was written; interrupt again to leave it to the next start"
    );
    tokio::select! {
        () = host.finish_write_back() => {}
        () = stop.wait() => {}
    }
    match host.fs().volume().dirty_files() {
        0 => Ok(()),
        left => Err(Failure::run(format!(
            "the under store lacks {left} of the files that were written: keep the cache, and start the same mount again to store them"
        ))),
    }
}

async fn start(
    plan: &Plan,
    sockets: &SocketDir,
    master: &Master,
    dialer: &Dialer,
    registry: &mut Registry,
    shutdown: &Shutdown,
) -> Result<(Worker, Option<FuseHost>, Option<Gateway>), Failure> {
    master.configured().await;
    for mount in &plan.mounts {
        await_frozen(
            &forebay_client::Master::new(dialer, master.address()),
            mount,
        )
        .await?;
    }
    let quarter = plan.memory / 4;
    let worker = WorkerConfig {
        data_dir: plan.data_dir.join("worker"),
        master: master.address().into(),
        listen: Address::Unix(sockets.dir.join("worker.sock")),
        advertise: None,
        socket: None,
        http: None,
        revision: None,
        takeover_seconds: None,
        tiers: plan.tiers.clone(),
        eviction: plan.eviction,
        scrub: plan.scrub.clone(),
        high_watermark: 0.95,
        low_watermark: 0.90,
        seal_key: None,
        insecure: false,
        tls: None,
        memory: ByteSize(2 * quarter),
    };
    let worker = Worker::start(worker, dialer, registry, shutdown).await?;
    let mut gateway = None;
    if let Some(listen) = plan.s3 {
        let config = GatewayConfig {
            listen,
            master: master.address().into(),
            worker_socket: None,
            key_file: Some(plan.data_dir.join("s3.env")),
            https: None,
            http: None,
            memory: ByteSize(plan.memory),
            tls: None,
        };
        let local = Some(NodeWorker::InProcess(worker.local()));
        gateway = Some(Gateway::start(config, local, dialer, registry, shutdown).await?);
    }
    let Some(mount_point) = plan.mount_point.clone() else {
        return Ok((worker, None, gateway));
    };
    let host = FuseConfig {
        mount_point,
        master: master.address().into(),
        spread_reads: false,
        worker_socket: None,
        http: None,
        allow_other: plan.allow_other,
        writable: plan
            .mounts
            .iter()
            .any(|mount| mount.is_writable() || mount.is_scratch()),
        passthrough: true,
        keep_cores_awake: plan.keep_cores_awake,
        tls: None,
        memory: ByteSize(quarter),
    };
    let host = FuseHost::start(host, Some(worker.local()), dialer, registry, shutdown).await?;
    Ok((worker, Some(host), gateway))
}

/// The command line overrides the file, and the file overrides the defaults.
fn plan(mut args: LocalArgs) -> Result<Plan, Failure> {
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
        .map(absolute_mount_point)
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
    let data_dir = match args.data_dir.or(file.data_dir) {
        Some(dir) => std::path::absolute(&dir)
            .map_err(|error| Failure::usage(format!("invalid data directory: {error}")))?,
        None => match &mount_point {
            Some(mount_point) => default_dir::of(mount_point)?,
            None => default_dir::of_mounts(&mounts)?,
        },
    };
    let mut tiers = args
        .tiers
        .iter()
        .map(|t| tier_arg::parse(t))
        .collect::<Result<Vec<_>, _>>()?;
    if tiers.is_empty() {
        tiers = file.tiers;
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
    Ok(Plan {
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

fn absolute_mount_point(given: &Path) -> Result<PathBuf, Failure> {
    if given.to_string_lossy().contains("://") {
        return Err(Failure::usage(format!(
            "{} is no mount point: name the directory to mount on first",
            given.display()
        )));
    }
    std::path::absolute(given)
        .map_err(|error| Failure::usage(format!("invalid mount point: {error}")))
}

/// Directory for the Unix sockets: in the data directory or, if that path is too long, a private
/// temporary directory.
struct SocketDir {
    dir: PathBuf,
    temporary: bool,
}

impl SocketDir {
    fn create(data_dir: &Path) -> Result<SocketDir, Failure> {
        let wanted = data_dir.join("run");
        let temporary = wanted.as_os_str().len() > MAX_SOCKET_DIR_LEN;
        let dir = if temporary {
            env::temp_dir().join(format!("forebay-{}", uuid::Uuid::new_v4().simple()))
        } else {
            wanted
        };
        let fail = |error| Failure::run(format!("cannot create {}: {error}", dir.display()));
        if dir.exists() {
            fs::set_permissions(&dir, fs::Permissions::from_mode(0o700)).map_err(fail)?;
        } else {
            fs::DirBuilder::new()
                .mode(0o700)
                .create(&dir)
                .map_err(fail)?;
        }
        Ok(SocketDir { dir, temporary })
    }
}

impl Drop for SocketDir {
    fn drop(&mut self) {
        if self.temporary {
            // Contains only sockets; leaving them behind is harmless.
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}
