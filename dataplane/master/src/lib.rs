//! The master: owns the namespace, keeps it in sync with the under stores, tracks the workers and runs jobs.
//!
//! Every change of the namespace is a command in the replicated journal (`forebay-consensus`), applied by
//! `forebay-meta`. The tree and all changes to under stores are in `forebay-namespace`. What workers
//! report is soft state and never in the journal. No file data passes through the master.
//!
//! - `raft`: the quorum, the journal, and the state that it is applied to;
//! - `leader`: what exists only while this master leads ([`leader::term::LeaderTerm`]), and what answers otherwise;
//! - `workers`, `jobs`: registered workers; load, free, pin and warm-up;
//! - `access`: tickets of nodes, and request limits of tenants;
//! - `locks`: renewal and expiry of lock sessions;
//! - `upgrade`: the feature level of the cluster;
//! - `rpc`: the gRPC services; `backup`: copies of the metadata outside of the cluster;
//! - `recovery`: how the cluster goes on after the metadata is lost.
//!
//! Invariants: a directory counts as listed only after a complete listing; an error in the middle of a listing
//! removes nothing; a directory is listed once at a time; an answer shows everything that was acknowledged
//! before the request.

use crate::{
    access::Authorizer,
    backup::checkpoint::Checkpoints,
    leader::{leadership::Leadership, term::MasterContext},
    metrics::Metrics,
    raft::{
        bootstrap::{Identity, ask_to_join, bootstrap},
        node_id,
        proposer::Proposer,
        state_machine::{Machine, Outcomes},
        stored::{JOURNAL, SNAPSHOTS, Stored, TABLES},
        tables::Tables,
        transport::Peers,
        watch::Hub,
    },
    rpc::{
        admin::AdminService, metadata::MetadataService, raft::RaftService,
        recovery::RecoveryService, registry::RegistryService, server,
    },
};
use anyhow::Context;
use forebay_config::MasterConfig;
use forebay_consensus::{Options, Raft, Transport};
use forebay_kv_rocksdb::RocksKv;
use forebay_meta::{Command, HolderState, LockCommand};
use forebay_namespace::{
    mounts::{self, Unreachable},
    ports::Journal as _,
};
use forebay_proto::access::may_call;
use forebay_rpc::{Dialer, Server};
use forebay_service::{Shutdown, data_dir::DataDir};
use forebay_types::Address;
use forebay_ufs::UnderStores;
use futures::{FutureExt as _, future::BoxFuture};
use prometheus_client::registry::Registry;
use std::{
    path::Path,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::timeout;

mod access;
pub mod backup;
mod chance;
pub mod config;
mod disk;
pub mod dump;
mod insight;
mod jobs;
mod leader;
mod locks;
mod metrics;
mod raft;
pub mod recovery;
mod report;
mod rpc;
mod upgrade;
mod workers;

pub use forebay_namespace::mounts::OpenUnderStore;
pub use raft::{stored::PrivateFile, watch::HEARTBEAT as WATCH_HEARTBEAT};

/// The journal is truncated when it has grown by this many bytes.
const FLUSH_BYTES: u64 = 64 << 20;

/// The tick of raft. An election starts after 10 to 20 ticks without a leader: soon enough to replace a killed
/// leader within a second, late enough that a busy machine keeps its leader.
const TICK: Duration = Duration::from_millis(40);
/// The journal keeps this many bytes for followers that are close behind.
const TAIL_BYTES: u64 = 16 << 20;

/// How long another master may take to accept the leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// A running master.
pub struct Master {
    address: Address,
    proposer: Arc<Proposer>,
    /// Weak, so that it does not keep the databases open after the server has stopped.
    leadership: Weak<Leadership>,
}

impl Master {
    /// Opens the data directory, starts the journal, probes the under stores of the configuration, and serves.
    /// A single master returns once it leads and everything is mounted; one of several returns at once.
    pub fn start<'a>(
        config: MasterConfig,
        dialer: &'a Dialer,
        registry: &'a mut Registry,
        shutdown: &'a Shutdown,
    ) -> BoxFuture<'a, anyhow::Result<Master>> {
        // Compiled here, not again in every program.
        async move {
            let under_stores = UnderStores::new(config.seal_key.as_deref())?;
            let open: OpenUnderStore = Arc::new(move |spec| under_stores.open(spec));
            Master::start_with(config, open, dialer, registry, shutdown).await
        }
        .boxed()
    }

    /// [`Master::start`] with another way to open under stores, for tests.
    pub fn start_with<'a>(
        config: MasterConfig,
        under_stores: OpenUnderStore,
        dialer: &'a Dialer,
        registry: &'a mut Registry,
        shutdown: &'a Shutdown,
    ) -> BoxFuture<'a, anyhow::Result<Master>> {
        // Compiled here, not again in every program.
        async move {
            config::validate(&config)?;
            let is_alone = config.peers.is_empty() && config.join.is_empty();
            let unreachable = if is_alone {
                Unreachable::fail_unless_resolved(config.data_dir.join(TABLES).exists())
            } else {
                Unreachable::Tolerate
            };
            let opened = mounts::open(&config.mounts, &under_stores, unreachable).await;
            let opened = opened.map_err(config::refused_mount)?;
            recovery::restored::take_over(&config, dialer, shutdown).await?;
            let (data_dir, stored) = open_data_dir(config.clone()).await?;
            // Bound early: a port in use is reported before the journal is opened.
            let server = Server::bind(&config.listen, dialer.transport()).await?;
            let server = server.guarded(may_call);
            let address = server.address().clone();
            let identity =
                bootstrap(&config, dialer, &server, &data_dir, &under_stores, shutdown).await?;
            let node = identity.node;

            let metrics = Metrics::new();
            metrics.register(registry);
            let metrics = Arc::new(metrics);
            let hub = Arc::new(Hub::new());
            // The listen address may be a wildcard, which others cannot connect to.
            let own = config.peers.iter().find(|peer| peer.id == config.id);
            let own = own.map_or_else(|| address.clone(), |peer| peer.address.clone());
            let peers = Arc::new(Peers::new(dialer, node, own.clone(), &data_dir));
            let checkpoints = Checkpoints::new(data_dir.path())
                .context("cannot remove the checkpoint of an interrupted backup")?;
            let (machine, raft) = open_state(
                &config,
                data_dir.clone(),
                stored,
                identity,
                hub.clone(),
                peers.clone(),
            )
            .await?;
            let configured = config.peers.iter();
            let configured = configured.map(|peer| (peer.id, peer.address.clone()));
            let leadership =
                Leadership::new(node, configured.collect(), raft.clone(), peers.clone());
            let leadership = Arc::new(leadership);
            if !node_id::founded(node) {
                let joining = ask_to_join(raft.clone(), dialer.clone(), node, config.clone(), own);
                shutdown.spawn(joining);
            }
            let proposer = Arc::new(Proposer::new(raft, machine.clone(), config.memory.0));
            shutdown.spawn(proposer.disk().clone().measure(config.data_dir.clone()));
            let authorizer = Arc::new(Authorizer::new(machine.clone(), dialer.transport().clone()));
            let context = MasterContext {
                dialer: dialer.clone(),
                machine,
                proposer: proposer.clone(),
                peers,
                opened,
                under_stores: under_stores.clone(),
                is_alone,
                lock_timeout: config::lock_timeout(&config),
                metrics: metrics.clone(),
                shutdown: shutdown.clone(),
            };
            shutdown.spawn(leadership.clone().run(
                context,
                data_dir.clone(),
                metrics.clone(),
                shutdown.clone(),
            ));
            shutdown.spawn(watch_journal(proposer.clone(), shutdown.clone()));
            let master = Master {
                address,
                proposer: proposer.clone(),
                leadership: Arc::downgrade(&leadership),
            };
            if proposer.raft().members().len() == 1
                && let Err(error) = leadership.started().await
            {
                return master.abandon(shutdown, error.into()).await;
            }
            let metadata = Arc::new(MetadataService {
                authorizer: authorizer.clone(),
                leadership: leadership.clone(),
                proposer: proposer.clone(),
                hub,
                metrics: metrics.clone(),
                shutdown: shutdown.clone(),
            });
            let reporter = report::Reporter {
                authorizer: authorizer.clone(),
                leadership: leadership.clone(),
                proposer: proposer.clone(),
            };
            if config.http.is_some() {
                shutdown.spawn(reporter.clone().export(metrics.clone()));
            }
            server::serve(
                server,
                metadata,
                RegistryService {
                    authorizer,
                    leadership: leadership.clone(),
                    metrics: metrics.clone(),
                },
                AdminService {
                    reporter,
                    policy_turn: tokio::sync::Mutex::default(),
                    dialer: dialer.clone(),
                    checkpoints: checkpoints.clone(),
                    leadership: leadership.clone(),
                    proposer: proposer.clone(),
                    metrics: metrics.clone(),
                },
                RaftService {
                    leadership: leadership.clone(),
                    proposer: proposer.clone(),
                    data_dir: data_dir.clone(),
                    shutdown: shutdown.clone(),
                    warned: parking_lot::Mutex::default(),
                },
                RecoveryService {
                    checkpoints,
                    under_stores,
                    data_dir,
                    dialer: dialer.clone(),
                    leadership: leadership.clone(),
                    proposer: proposer.clone(),
                    metrics: metrics.clone(),
                    shutdown: shutdown.clone(),
                },
                shutdown,
            );
            if let Some(listen) = config.http
                && let Err(error) = serve_http(listen, &metrics, dialer, leadership, shutdown).await
            {
                return master.abandon(shutdown, error).await;
            }
            tracing::info!(address = %master.address, id = config.id, "master is serving");
            Ok(master)
        }
        .boxed()
    }

    /// Ends a start that has failed. A process aborts if it exits while a thread of the journal uses RocksDB.
    async fn abandon(self, shutdown: &Shutdown, error: anyhow::Error) -> anyhow::Result<Master> {
        shutdown.finish().await;
        self.close().await;
        Err(error)
    }

    /// Fails if a master would refuse the data directory `dir` as damaged or too new. Changes no file.
    pub fn check(dir: &Path) -> anyhow::Result<()> {
        DataDir::check(dir, "master")?;
        Stored::inspect(dir).map(drop)
    }

    /// Finds a file that others could read if the data directory of this stopped master were deleted.
    pub fn find_private(dir: &Path) -> anyhow::Result<Option<PrivateFile>> {
        raft::stored::find_private(dir)
    }

    /// Commits the usage that this leader has counted since the last full hour. To be called before it stops.
    pub async fn record_usage(&self) {
        if let Some(leadership) = self.leadership.upgrade() {
            insight::ledger::commit_before_leaving(&leadership).await;
        }
    }

    /// Resolves when this master leads and has mounted its configuration. A mount that needs a higher feature level
    /// takes some seconds after the start.
    pub async fn configured(&self) {
        if let Some(leadership) = self.leadership.upgrade()
            && let Ok(term) = leadership.term().await
        {
            term.configured.cancelled().await;
        }
    }

    /// Ends all locks and claims. For a process whose clients cannot have outlived its last run.
    pub async fn end_locks(&self) -> anyhow::Result<()> {
        let leadership = self
            .leadership
            .upgrade()
            .context("the master has stopped")?;
        let table = leadership.term().await?.namespace.meta().locks().table;
        for (_, holder) in table.holders() {
            if let HolderState::Live(session) = holder.state {
                let close = Command::Lock(LockCommand::Close { session });
                self.proposer.propose(close).await?;
            }
        }
        Ok(())
    }

    /// The address of the gRPC server, with the actual port.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Transfers the leadership to another master, if this one leads, so that clients need not wait for an
    /// election. Call it before `Shutdown::finish`.
    pub async fn step_down(&self) {
        self.record_usage().await;
        let raft = self.proposer.raft();
        let status = raft.status();
        if !status.is_leader {
            return;
        }
        let members = raft.members();
        for other in members.iter().filter(|m| m.voter && m.id != status.leader) {
            match timeout(TRANSFER_TIMEOUT, raft.transfer(other.id)).await {
                Ok(Ok(())) => return,
                Ok(Err(error)) => {
                    tracing::info!(to = other.id, %error, "cannot transfer the leadership");
                }
                Err(_) => tracing::info!(to = other.id, "did not accept the leadership in time"),
            }
        }
    }

    /// Stops the journal. Call `Shutdown::finish` first: it stops the services.
    pub async fn close(self) {
        self.proposer.raft().shutdown().await;
    }
}

/// Ends a recovery that is under way, and checks the result.
async fn open_data_dir(config: MasterConfig) -> anyhow::Result<(Arc<DataDir>, Stored)> {
    let open = move || {
        let dir = &config.data_dir;
        recovery::rebuild::clean_up(&config)?;
        recovery::survivor::resume(&config).context("cannot make this master a quorum")?;
        let (data_dir, stored) = DataDir::open_checked(dir, "master", || Stored::inspect(dir))?;
        Ok((Arc::new(data_dir), stored))
    };
    tokio::task::spawn_blocking(open).await?
}

/// Opens the databases and starts the journal, which may have many entries to replay.
async fn open_state(
    config: &MasterConfig,
    data_dir: Arc<DataDir>,
    stored: Stored,
    identity: Identity,
    hub: Arc<Hub>,
    transport: Arc<dyn Transport>,
) -> anyhow::Result<(Arc<Machine>, Raft<Outcomes>)> {
    let dir: &Path = &config.data_dir;
    let journal_dir = dir.join(JOURNAL);
    let meta_dir = dir.join(TABLES);
    let raft = Options {
        id: identity.node,
        bootstrap: identity.bootstrap,
        dir: dir.join(SNAPSHOTS),
        tick: TICK,
        flush_bytes: FLUSH_BYTES,
        tail_bytes: TAIL_BYTES,
        max_bytes: 8 * FLUSH_BYTES,
    };
    let memory = config.memory.0;
    let open = move || {
        let options = forebay_kv_rocksdb::Options {
            memory_bytes: memory / 8,
        };
        let journal = RocksKv::open(&journal_dir, &options)
            .with_context(|| format!("cannot open the journal in {}", journal_dir.display()))?;
        stored.migrate(&data_dir, &*journal)?;
        // An inode takes a third as much memory in RocksDB's blocks as in the inode cache, so the larger part
        // goes to RocksDB: the blocks of a tree ten times as large as the inode cache nearly fit.
        let tables = Tables::new(meta_dir, [memory / 16 * 9, memory / 16 * 5]);
        let machine = Arc::new(Machine::open(tables, hub, &data_dir)?);
        let raft = Raft::start(raft, journal, machine.clone(), transport)?;
        Ok((machine, raft))
    };
    tokio::task::spawn_blocking(open).await?
}

async fn serve_http(
    listen: std::net::SocketAddr,
    metrics: &Metrics,
    dialer: &Dialer,
    leadership: Arc<Leadership>,
    shutdown: &Shutdown,
) -> anyhow::Result<()> {
    let mut registry = Registry::default();
    metrics.register(&mut registry);
    dialer.transport().register(&mut registry);
    let stopping = shutdown.clone();
    let readiness = Arc::new(move || {
        if stopping.has_begun() {
            return Some("stopping".to_owned());
        }
        leadership.unready()
    });
    forebay_service::http::serve(listen, Arc::new(registry), readiness, shutdown).await?;
    Ok(())
}

/// Shuts the process down if the journal stops by itself: a master must not serve a state that it cannot change.
async fn watch_journal(proposer: Arc<Proposer>, shutdown: Shutdown) {
    let reason = proposer.raft().stopped().await;
    tracing::error!(reason, "the journal has stopped: shutting down");
    shutdown.begin();
}
