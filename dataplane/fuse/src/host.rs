//! A mounted file system, from its start to its end.

use crate::{
    fs::{Fs, MountRoot, Writable},
    keeper::{KeeperClient, REQUESTS, memory_file},
    kernel::{
        adapter::{Adapter, wanted_capabilities},
        backing::{BackingFile, Device},
        cpu_latency::{self, CpuLatencyGuard},
        invalidate, mount,
        protocol::{
            abi::capability, init::Offer, notification::forget_attributes, request::LARGEST_WRITE,
        },
        session,
        watchdog::Watchdog,
    },
    metrics::Metrics,
    mounter::{Mounted, Mounter},
};
use anyhow::Context;
use forebay_client::{LeaseEvent, LocalWorker, Master};
use forebay_config::FuseConfig;
use forebay_rpc::Dialer;
use forebay_service::Shutdown;
use forebay_vfs::{NodeWorker, Vfs};
use futures::{FutureExt as _, future::BoxFuture};
use prometheus_client::registry::Registry;
use quick_cache::sync::Cache;
use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};
use tokio::{runtime::Handle, time::timeout};
use tokio_util::{
    sync::CancellationToken,
    task::{AbortOnDropHandle, TaskTracker},
};

/// How long unmounting waits for requests under way and for files that are still open. After that the
/// end of the process takes the mount down.
const PATIENCE: Duration = Duration::from_secs(5);

/// Markers of arrays that a mount remembers between their lookup and their `open`.
const ARRAY_MARKERS: usize = 1_024;

/// A mounted file system.
pub struct FuseHost {
    mounter: Mounter,
    mount_point: PathBuf,
    fs: Arc<Fs<BackingFile>>,
    waiting: TaskTracker,
    is_abandoned: Arc<AtomicBool>,
    capabilities: u64,
    /// The kernel has ended the session.
    ended: CancellationToken,
    notifying: thread::JoinHandle<()>,
    /// Stores the files of mounts with `write=back`.
    _write_back: AbortOnDropHandle<()>,
    watchdog: Option<Watchdog>,
}

impl FuseHost {
    /// Connects to the master, mounts, and returns when the mount serves. `local` is the worker if it runs in this
    /// process.
    pub fn start<'a>(
        config: FuseConfig,
        local: Option<Arc<dyn LocalWorker>>,
        dialer: &'a Dialer,
        registry: &'a mut Registry,
        shutdown: &'a Shutdown,
    ) -> BoxFuture<'a, anyhow::Result<FuseHost>> {
        // Compiled here, not again in every program.
        async move {
            let mount_point = mount::check(&config.mount_point)?;
            let vfs = connect(&config, local, dialer, shutdown).await?;
            let metrics = Metrics::register(registry);
            let mut fs = Fs::new(vfs, MountRoot::default(), config.passthrough, metrics);
            let device = Device::default();
            if config.writable {
                let with = Writable {
                    nodes: memory_file(None, "nodes", "").await?,
                    log: None,
                    is_inherited: false,
                    is_for_readers: false,
                };
                fs = fs.writable(with).await?;
            }
            if fs.should_skip_opens().await {
                fs.skip_opens();
            }
            fs.resume_dirty().await.context(
                "cannot resume the files that the under store does not have; they stay in the cache, so start again",
            )?;
            let cpu_latency = Arc::new(CpuLatencyGuard::default());
            if config.keep_cores_awake {
                guard_cpu_latency(cpu_latency.clone(), Mounter::Own, shutdown);
            }
            let link = mount::mount_as_user(&mount_point, config.allow_other, config.writable)
                .map(Link::Own)
                .with_context(|| format!("cannot mount at {}", mount_point.display()))?;
            let mounted = Mounted(&Mounter::Own, &mount_point);
            let serving = FuseHost::serve(
                fs,
                mount_point.clone(),
                link,
                device,
                Mounter::Own,
                None,
                cpu_latency,
                shutdown,
            );
            let mut host = serving.await?;
            host.watchdog = Watchdog::start(&mount_point)
                .inspect_err(|error| tracing::debug!(%error, "the mount has no watchdog"))
                .ok();
            let root = mount_point.clone();
            tokio::task::spawn_blocking(move || mount::load_root_mode(&root)).await?;
            std::mem::forget(mounted);
            Ok(host)
        }
        .boxed()
    }

    /// Serves `fs` at `mount_point`; returns when it does. `device` becomes the session's.
    #[expect(
        clippy::too_many_arguments,
        reason = "a mount, and what it shares with others"
    )]
    pub(crate) async fn serve(
        fs: Fs<BackingFile>,
        mount_point: PathBuf,
        link: Link,
        device: Device,
        mounter: Mounter,
        keeper: Option<Arc<KeeperClient>>,
        cpu_latency: Arc<CpuLatencyGuard>,
        shutdown: &Shutdown,
    ) -> anyhow::Result<FuseHost> {
        fs.find_writers().await;
        let fs = Arc::new(fs);
        let waiting = TaskTracker::new();
        let is_abandoned = Arc::<AtomicBool>::default();
        let inherited = matches!(link, Link::Inherited(..));
        let is_alone = matches!(link, Link::Own(_));
        let wanted = wanted_capabilities(&fs);
        let (session, capabilities) = tokio::task::spawn_blocking(move || link.connect(wanted))
            .await?
            .with_context(|| format!("cannot serve the mount at {}", mount_point.display()))?;
        if capabilities & capability::PASSTHROUGH == 0 && fs.disable_passthrough() {
            tracing::info!(
                "this kernel has no FUSE passthrough (Linux 6.9 has it); reads go through this process"
            );
        }
        let log = match (keeper.as_deref(), &fs.volume_id) {
            (keeper @ Some(_), Some(volume)) if capabilities & capability::HAS_RESEND == 0 => {
                Some(memory_file(keeper, REQUESTS, volume).await?)
            }
            _ => None,
        };
        let own = session.try_clone()?;
        device.get_or_init(|| own);
        let session = Arc::new(session);
        let ended = CancellationToken::new();
        let notified = invalidate::Mount {
            fs: fs.clone(),
            device: session.clone(),
            keeper,
            is_alone,
            can_expire: capabilities & capability::HAS_EXPIRE_ONLY != 0,
        };
        let (invalidations, notifying) = invalidate::start(notified, inherited, ended.clone())?;
        fs.start(invalidations.clone());
        follow_leases(&fs, shutdown);
        count_stale(&fs, shutdown);
        let adapter = Adapter {
            mount_point: mount_point.clone(),
            mounter: mounter.clone(),
            invalidations,
            walks: Arc::default(),
            array_markers: Arc::new(Cache::new(ARRAY_MARKERS)),
            cpu_latency,
            device,
            capabilities,
            fs: fs.clone(),
            runtime: Handle::current(),
            waiting: waiting.clone(),
            is_abandoned: is_abandoned.clone(),
        };
        session::start(&session, adapter, log, ended.clone())?;
        let write_back = {
            let fs = fs.clone();
            let is_known = Arc::new(move |node| forget_attributes(&session, node));
            AbortOnDropHandle::new(tokio::spawn(async move { fs.maintain(is_known).await }))
        };
        mounter.raise_read_ahead(&mount_point);
        Ok(FuseHost {
            mounter,
            mount_point,
            fs,
            waiting,
            is_abandoned,
            capabilities,
            ended,
            notifying,
            _write_back: write_back,
            watchdog: None,
        })
    }

    /// What the kernel supports, as it reported.
    pub(crate) fn capabilities(&self) -> u64 {
        self.capabilities
    }

    /// Where it is mounted.
    pub fn mount_point(&self) -> &Path {
        &self.mount_point
    }

    /// The file system.
    pub fn fs(&self) -> &Arc<Fs<BackingFile>> {
        &self.fs
    }

    /// Whether the kernel has ended the session.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }

    /// Resolves when the kernel has ended the session, because the file system was unmounted.
    pub async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// Unmounts (lazily if files are open) and waits for the session's threads, for some seconds if
    /// files stay open.
    pub async fn unmount(self) -> anyhow::Result<()> {
        let shown = self.mount_point.display();
        self.fs.finish().await;
        let busy = self.mounter.unmount(&self.mount_point).await;
        if busy.with_context(|| format!("cannot unmount {shown}; run: umount -l {shown}"))? {
            tracing::warn!(mount_point = %shown, "files are still open; the mount is detached");
        }
        self.waiting.close();
        let quiet = async {
            self.ended.cancelled().await;
            self.waiting.wait().await;
        };
        if timeout(PATIENCE, quiet).await.is_err() {
            tracing::warn!(mount_point = %shown, "files stay open; they end with this process");
            self.is_abandoned.store(true, Ordering::Relaxed);
            // The thread that notifies the kernel has timers, and those panic once the runtime is gone.
            self.ended.cancel();
            return Ok(());
        }
        let notifying = self.notifying;
        tokio::task::spawn_blocking(move || notifying.join())
            .await?
            .map_err(|_| anyhow::anyhow!("the thread that notifies the kernel panicked"))
    }
}

/// Connects file access to the masters and to the node's worker, if there is one.
async fn connect(
    config: &FuseConfig,
    local: Option<Arc<dyn LocalWorker>>,
    dialer: &Dialer,
    shutdown: &Shutdown,
) -> anyhow::Result<Vfs> {
    let master = if config.spread_reads {
        Master::spreading_reads(dialer, &config.master)
    } else {
        Master::new(dialer, &config.master)
    };
    let worker = match (local, &config.worker_socket) {
        (Some(local), _) => NodeWorker::InProcess(local),
        (None, Some(socket)) => NodeWorker::Running(socket.clone()),
        (None, None) => NodeWorker::None,
    };
    Ok(Vfs::connect(dialer, master, worker, config.memory.0, shutdown.token()).await?)
}

/// Handles what the worker reports about leases.
fn follow_leases(fs: &Arc<Fs<BackingFile>>, shutdown: &Shutdown) {
    let Some(mut events) = fs.local_worker().and_then(|local| local.take_events()) else {
        return;
    };
    let fs = fs.clone();
    let tasks = shutdown.clone();
    shutdown.spawn(async move {
        while let Some(event) = events.recv().await {
            match event {
                LeaseEvent::Recalled(lease) => fs.inodes().recall(lease),
                LeaseEvent::Revoked(lease) => fs.inodes().revoke(lease),
                LeaseEvent::Lost(lease) => fs.inodes().lose(lease),
                LeaseEvent::Connected => {
                    let fs = fs.clone();
                    // Not here: it waits for masters.
                    tasks.spawn(async move { fs.renew_leases().await });
                }
            }
        }
    });
}

/// Counts the mount while it shows the last known state.
fn count_stale(fs: &Arc<Fs<BackingFile>>, shutdown: &Shutdown) {
    let fs = fs.clone();
    shutdown.spawn(async move {
        loop {
            fs.namespace().cut_off_changed(false).await;
            let _stale = fs.metrics.stale_mount();
            fs.namespace().cut_off_changed(true).await;
        }
    });
}

/// Keeps the wake-up latency of idle cores low while the mount is busy, where that helps.
pub(crate) fn guard_cpu_latency(
    guard: Arc<CpuLatencyGuard>,
    mounter: Mounter,
    shutdown: &Shutdown,
) {
    if cpu_latency::helps() {
        shutdown.spawn(async move { guard.run(|| mounter.keep_cores_awake()).await });
    }
}

/// Where the session gets its device from.
pub(crate) enum Link {
    /// The device of a new mount, which is the only one of this process.
    Own(File),
    /// The device of a new volume, which no process has served.
    Fresh(File),
    /// The device of a mount that a predecessor served, and what the kernel supports, as it reported to the first one.
    Inherited(File, u64),
}

impl Link {
    /// Makes the handshake of a new mount. Returns the device, and what the kernel supports.
    fn connect(self, wanted: u64) -> io::Result<(File, u64)> {
        match self {
            Link::Own(device) | Link::Fresh(device) => {
                let offer = Offer::read(&device)?;
                offer.accept(&device, wanted, LARGEST_WRITE)?;
                Ok((device, offer.capabilities))
            }
            Link::Inherited(device, capabilities) => Ok((device, capabilities)),
        }
    }
}
