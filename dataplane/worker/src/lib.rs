//! The worker: owns the cache devices of a node, fills them from other workers and under stores,
//! and hands descriptors to the node's FUSE host.
//!
//! One [`engine::Engine`] does the work. Three interfaces lead to it ([`api`]): for a FUSE host in
//! the same process, for processes of the same node (a Unix socket that passes descriptors), and
//! gRPC for other nodes and the master. Below it, [`fill`] fetches each missing page once, however
//! many readers wait for it, from the sources in [`source`]: other workers, then the under store.
//! It is not the page store (`forebay-cache`) and knows nothing of names and directories.
//!
//! Invariants: a page is requested once at a time; a reader never sees bytes of another version
//! than it opened; cache failures cost time, never an error; everything that waits has a bound.

pub use forebay_cache::layout as tier_layout;

use anyhow::Context as _;
use api::{grpc::WorkerService, local::LocalSession, socket};
use dirty::{
    recovery::{Recovery, TAKEOVER},
    unsent::UnsentService,
};
use engine::Engine;
use forebay_cache::{PolicyKind, Store, StoreConfig, TierConfig};
use forebay_client::{LocalWorker, Master};
use forebay_config::{Eviction, TierSpec, WorkerConfig};
use forebay_kv::Error as KvError;
use forebay_kv_rocksdb::RocksKv;
use forebay_proto::{
    access::may_call,
    v1::{unsent_server::UnsentServer, worker_data_server::WorkerDataServer},
};
use forebay_rpc::{Dialer, MAX_MESSAGE, Server, frames::Framed};
use forebay_service::{Shutdown, data_dir::DataDir, http};
use forebay_types::Address;
use forebay_ufs::UnderStores;
use futures::{FutureExt as _, future::BoxFuture};
use metrics::Metrics;
use prometheus_client::registry::Registry;
use registration::{
    Registration,
    homes::HomeTracker,
    reporter::{Reporter, report_stale},
};
use reload::Reload;
use rules::RuleKeeper;
use scratch::Collector;
use scrub::Scrub;
use source::{Sources, mounted_store::opener};
use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tonic::service::Routes;

mod activity;
mod ahead;
pub mod api;
mod clock;
mod compat;
pub mod config;
mod copy;
mod crowd;
mod dirty;
mod draft;
pub mod engine;
pub mod fill;
mod identity;
mod leases;
mod leaving;
pub mod load;
pub mod maintenance;
pub mod metrics;
mod model;
pub mod registration;
mod reload;
mod replica;
mod rules;
mod scratch;
mod scrub;
pub mod source;
mod upload;

/// The page index gets one part in this many of the memory budget …
const INDEX_SHARE: u64 = 4;
/// … and at most this many bytes.
const MAX_INDEX: u64 = 64 << 20;
/// Cached files that are loaded before the worker serves.
const LOADED_FIRST: u64 = 50_000;

/// How long shutdown waits for streams in progress.
const LAST_STREAMS: Duration = Duration::from_secs(2);

pub struct Worker {
    address: Address,
    engine: Arc<Engine>,
    master: Master,
    revision: Option<String>,
    tiers: Vec<TierSpec>,
}

impl Worker {
    /// Opens the store, registers with the master, and serves gRPC and the local socket. Returns
    /// when it is ready.
    pub fn start<'a>(
        config: WorkerConfig,
        dialer: &'a Dialer,
        registry: &'a mut Registry,
        shutdown: &'a Shutdown,
    ) -> BoxFuture<'a, anyhow::Result<Worker>> {
        // Compiled here, not again in every program.
        async move {
            config::check(&config)?;
            let under_stores = UnderStores::new(config.seal_key.as_deref())?;
            let data_dir = DataDir::open(&config.data_dir, "worker")?;
            let id = identity::of(data_dir.path())?;
            let store = open_store(&config, shutdown).await?;
            let metrics = Metrics::default();
            metrics.register(registry, &store);
            let master = Master::new(dialer, &config.master);
            let sources = Sources::new(dialer, id, config.memory.0, metrics.clone());
            sources.activity.predict(policy(config.eviction));
            let sources = Arc::new(sources);
            let stale = master.clone();
            let on_stale: fill::OnStale =
                Arc::new(move |file, generation| report_stale(stale.clone(), file, generation));
            let engine = Engine::new(
                store.clone(),
                sources,
                metrics.clone(),
                data_dir.path(),
                config.socket.is_none(),
                on_stale,
                shutdown,
            );
            engine.uploads.moves.ask(master.patient());
            engine.dirty.master.get_or_init(|| master.clone());
            engine.dirty.load().await?;
            metrics::dirty::register(registry, &engine);
            maintenance::start(engine.clone(), shutdown);

            let ready = Arc::new(AtomicBool::new(false));
            if let Some(listen) = config.http {
                let mut own = Registry::default();
                let ready = ready.clone();
                metrics.register(&mut own, &store);
                metrics::dirty::register(&mut own, &engine);
                dialer.transport().register(&mut own);
                let readiness: http::Readiness = Arc::new(move || {
                    let waits = !ready.load(Ordering::Acquire);
                    waits.then(|| "waiting for the master".to_owned())
                });
                http::serve(listen, Arc::new(own), readiness, shutdown).await?;
            }
            // Other nodes may call as soon as the master knows this worker.
            let server = Server::bind(&config.listen, dialer.transport()).await?;
            let address = server.address().clone();
            let service = Arc::new(WorkerService::new(
                engine.clone(),
                dialer.transport().clone(),
            ));
            let routes = Routes::new(Framed(
                WorkerDataServer::from_arc(service.clone()).max_decoding_message_size(MAX_MESSAGE),
                service,
            ))
            .add_service(replica::service::start(
                engine.drafts.clone(),
                engine.dirty.clone(),
                shutdown,
            ))
            .add_service(api::insight::service(engine.clone()))
            .add_service(copy::service(engine.clone()))
            .add_service(UnsentServer::new(UnsentService {
                engine: engine.clone(),
                master: master.clone(),
            }));
            server
                .guarded(may_call)
                .serve(routes, LAST_STREAMS, shutdown);
            let advertised = config.advertise.unwrap_or_else(|| address.clone());
            let rules = Arc::new(RuleKeeper::default());
            shutdown.spawn(rules.clone().run(engine.clone()));
            shutdown.spawn(rules.clone().free_removed(engine.clone()));
            let reporter = Reporter {
                id,
                joined_s: identity::joined_s(data_dir.path()).into(),
                rules,
                address: advertised,
                data_dir,
                engine: engine.clone(),
                master: master.clone(),
                open: opener(
                    master.patient(),
                    under_stores,
                    engine.sources.activity.clone(),
                ),
                homes: Arc::new(HomeTracker::new(id, store.clone())),
            };
            // Before the master is reachable, so that readers on this node can use what is cached.
            if let Some(path) = &config.socket {
                socket::serve(path, engine.clone(), shutdown)?;
            }
            Registration::new(master.clone(), reporter)
                .start(shutdown)
                .await?;
            shutdown.spawn(Collector::new(engine.clone(), master.clone()).run());
            let recovery = Recovery {
                engine: engine.clone(),
                master: master.clone(),
                takeover: config
                    .takeover_seconds
                    .map_or(TAKEOVER, Duration::from_secs),
            };
            recovery.start(shutdown);
            shutdown.spawn(engine.uploads.clone().abort_abandoned_uploads());
            let scrub = Scrub {
                engine: engine.clone(),
                config: config.scrub,
            };
            shutdown.spawn(scrub.run());
            ready.store(true, Ordering::Release);
            Ok(Worker {
                address,
                engine,
                master,
                revision: config.revision,
                tiers: config.tiers,
            })
        }
        .boxed()
    }

    /// A new session for a FUSE host or a gateway in the same process. Each needs its own, to hear when its leases are recalled.
    pub fn local(&self) -> Arc<dyn LocalWorker> {
        Arc::new(LocalSession::new(self.engine.clone()))
    }

    /// Applies changes of the configuration file that need no restart.
    pub fn follow(&self, file: PathBuf, shutdown: &Shutdown) {
        let reload = Reload {
            file,
            revision: self.revision.clone(),
            tiers: self.tiers.clone(),
            store: self.engine.store.clone(),
        };
        reload.start(shutdown);
    }

    /// Waits until no writable volume of this node is connected.
    pub async fn await_no_writers(&self) {
        self.engine.writers.closed().await;
    }

    /// Waits until the under stores have all dirty files, however long that takes. From now on, programs on this node
    /// write through.
    pub async fn drain(&self) {
        self.engine.dirty.drain().await;
    }

    /// Deletes the contents that no file needs any more. Otherwise the next start does.
    pub async fn collect(&self) {
        let mut collector = Collector::new(self.engine.clone(), self.master.clone());
        if let Err(error) = collector.collect_all().await {
            tracing::debug!(%error, "cannot delete the contents of stored files");
        }
    }

    /// Waits until other workers have its scratch files, if it is being drained or its tiers end with it.
    pub async fn hand_over_scratch(&self, is_ephemeral: bool) {
        let master = if is_ephemeral {
            self.master.patient()
        } else {
            self.master.clone()
        };
        leaving::hand_over(&self.engine, &master, is_ephemeral).await;
    }

    /// The address it serves on, with the real port.
    pub fn address(&self) -> &Address {
        &self.address
    }
}

/// Opens the page index. A damaged one is deleted, because everything in it can be fetched again.
fn open_index(dir: &Path, memory_bytes: u64) -> Result<Arc<RocksKv>, KvError> {
    let options = forebay_kv_rocksdb::Options { memory_bytes };
    match RocksKv::open(dir, &options) {
        Err(KvError::Corrupt(cause)) => {
            tracing::error!(dir = %dir.display(), %cause, "the page index is damaged; starting with an empty cache");
            std::fs::remove_dir_all(dir).map_err(|error| KvError::Failed(error.into()))?;
            RocksKv::open(dir, &options)
        }
        opened => opened,
    }
}

fn tier_config(tier: &TierSpec) -> TierConfig {
    TierConfig {
        medium: tier.medium,
        dir: tier.dir.clone(),
        quota: tier.size.0,
        min_free_percent: tier.min_free_percent,
    }
}

async fn open_store(config: &WorkerConfig, shutdown: &Shutdown) -> anyhow::Result<Arc<Store>> {
    let tiers = config.tiers.iter().map(tier_config);
    let policy = policy(config.eviction);
    let settings = StoreConfig {
        tiers: tiers.collect(),
        policy,
        high_watermark: config.high_watermark,
        low_watermark: config.low_watermark,
    };
    let dir = config.data_dir.join("index");
    let memory = config.memory.0;
    let memory_bytes = (memory / INDEX_SHARE).min(MAX_INDEX);
    let open = move || {
        let index = open_index(&dir, memory_bytes)
            .with_context(|| format!("cannot open the page index in {}", dir.display()))?;
        Store::unloaded(
            settings,
            index,
            Arc::new(move || forebay_cache::policy::new(policy)),
            memory,
        )
        .context("cannot open the cache")
    };
    let store = tokio::task::spawn_blocking(open)
        .await
        .context("opening the cache failed")??;
    load(store.clone(), shutdown.clone())
        .await
        .context("cannot open the cache")?;
    Ok(store)
}

/// Loads the index of the store; a long one in the background.
async fn load(store: Arc<Store>, shutdown: Shutdown) -> anyhow::Result<()> {
    let (is_long, found_long) = tokio::sync::oneshot::channel::<()>();
    let mut is_long = Some(is_long);
    let loading = tokio::task::spawn_blocking(move || {
        let loaded = store.load(|files| {
            // The caller may be gone.
            let _ = is_long
                .take_if(|_| files > LOADED_FIRST)
                .map(|is_long| is_long.send(()));
            !shutdown.has_begun()
        });
        if let (Err(error), None) = (&loaded, is_long) {
            tracing::error!(
                error = forebay_types::error::chain(error),
                "cannot load all cached files; the others are fetched again"
            );
        }
        loaded
    });
    match found_long.await {
        Ok(()) => Ok(()),
        Err(_) => Ok(loading.await??),
    }
}

fn policy(eviction: Eviction) -> PolicyKind {
    match eviction {
        Eviction::Lru => PolicyKind::Lru,
        Eviction::Lfu => PolicyKind::Lfu,
        Eviction::S3Fifo => PolicyKind::S3Fifo,
        Eviction::Steady => PolicyKind::Steady,
    }
}
