//! What exists only while this master leads: the mount table with its open stores, the synchronization of the
//! namespace, the registered workers, the jobs and the housekeeping.
//!
//! Everything a term has started ends with the term. Work that continued into a later term could undo what the
//! leader in between has done: a listing of an under store that began earlier, for example.

use crate::{
    access::{announced::Announced, changes::for_workers, shares},
    chance,
    insight::ledger::Ledger,
    jobs::{context::JobContext, outdate, pin, replicate, warmup::Warmups},
    locks::{Expiry, Renewals},
    metrics::Metrics,
    raft::{membership, proposer::Proposer, state_machine::Machine, transport::Peers},
    recovery::report,
    report::{hanging::HangingCalls, masters::OtherMasters},
    upgrade::Upgrade,
    workers::{fleet::Fleet, port::Port, registry::Workers, roster, topology_log::MountRow},
};
use forebay_meta::Command;
use forebay_namespace::{
    error::{Error, Result},
    jobs::{Context, moves::Moves},
    keys::change::KeyChanges,
    mounts::{Mounts, OpenUnderStore, Opened},
    ports::Journal as _,
    start::Start,
    sync::events::Events,
    term::Term,
    tree::Namespace,
};
use forebay_proto::NOTICE_PATIENCE;
use forebay_rpc::Dialer;
use forebay_service::Shutdown;
use forebay_types::{Code, Ino, Level};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How often the topology is published without a registration: dead workers leave it.
const PUBLISH_INTERVAL: Duration = Duration::from_secs(1);
/// How often the metrics of mounts are updated: it looks at each mount of each worker.
const OPENS_INTERVAL: Duration = Duration::from_secs(10);

/// One term of this master as the leader.
pub(crate) struct LeaderTerm {
    /// The cluster's identity.
    pub(crate) cluster: String,
    /// Lower inodes are from earlier terms.
    pub(crate) first_ino: Ino,
    pub(crate) namespace: Namespace,
    /// For work on the stores, …
    pub(crate) stores: Context,
    /// … and on the caches.
    pub(crate) context: JobContext,
    pub(crate) events: Arc<Events>,
    pub(crate) keys: KeyChanges,
    pub(crate) announced: Announced,
    pub(crate) mounts: Arc<Mounts>,

    pub(crate) fleet: Fleet,
    pub(crate) warmups: Warmups,
    pub(crate) moves: Moves,
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) renewals: Arc<Renewals>,
    pub(crate) other_masters: Arc<OtherMasters>,
    pub(crate) hanging_calls: HangingCalls,

    pub(crate) upgrade: Arc<Upgrade>,
    /// Is cancelled once all mounts of the configuration are mounted.
    pub(crate) configured: CancellationToken,
    /// Begins when the term ends.
    pub(crate) shutdown: Shutdown,
}

/// What every term of this master needs.
pub(crate) struct MasterContext {
    pub(crate) dialer: Dialer,
    pub(crate) machine: Arc<Machine>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) peers: Arc<Peers>,
    /// The mounts of the configuration.
    pub(crate) opened: Vec<Opened>,
    /// Opens the under stores of other mounts.
    pub(crate) under_stores: OpenUnderStore,
    /// Its configuration names no other master.
    pub(crate) is_alone: bool,
    /// A lock session expires after this long without a call.
    pub(crate) lock_timeout: Duration,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) shutdown: Shutdown,
}

impl MasterContext {
    /// Holds changes of names back for as long as clients could trust a silent leader.
    fn outwait_predecessor(&self) {
        let held_back = self.machine.hub().succeed();
        let peers = self.peers.clone();
        self.shutdown.spawn(async move {
            let _ = timeout(NOTICE_PATIENCE, peers.none_is_silent()).await;
            drop(held_back);
        });
    }

    /// Starts a term. Afterwards everything in the journal is applied here, and the mount table
    /// agrees with the configuration.
    pub(crate) async fn start_term(&self) -> Result<LeaderTerm> {
        let proposer = &self.proposer;
        self.outwait_predecessor();
        // A leader installs no snapshot: this stays the state for the whole term.
        let meta = &self.machine.meta();
        if meta.level() < Level::FLOOR {
            // Every process that this master talks to knows it.
            proposer.raise_level(Level::FLOOR).await?;
        }
        let candidate = uuid::Uuid::new_v4().to_string();
        // Proposed even if it is known: with the answer, everything in the journal is applied.
        let cluster = meta.cluster()?.unwrap_or_else(|| candidate.clone());
        proposer.propose(Command::InitCluster { cluster }).await?;
        let cluster = meta
            .cluster()?
            .ok_or_else(|| Error::new(Code::Internal, "the journal lost the cluster's identity"))?;
        // Only now: after a crash, the tables may have lacked an identity that the journal had.
        let founded = cluster == candidate;
        // Not the term of raft, which starts again after a restore.
        let workers = Arc::new(Workers::new(chance::draw(), !founded, Instant::now()));
        let upgrade = Upgrade::new(
            proposer.clone(),
            self.peers.clone(),
            workers.clone(),
            !founded,
        );
        let upgrade = Arc::new(upgrade);
        if founded && let Err(why) = upgrade.raise_silently(Level::HIGHEST).await {
            tracing::warn!(%why, "the new cluster starts at the feature level of the previous release");
        }
        if meta.is_new()? {
            let chance = chance::draw();
            proposer.propose(Command::StartEra { chance }).await?;
        }
        if let Some(loss) = report::unreleased(meta)? {
            tracing::warn!("{loss}; see docs/operate/backup.md");
        }
        let first_ino = meta.next_ino()?;
        let mounts = Mounts::new(meta.clone(), self.under_stores.clone(), self.is_alone);
        let delayed = mounts.reconcile(&**proposer, self.opened.clone()).await?;
        let mounts = Arc::new(mounts);
        let shutdown = self.shutdown.part();

        let replaced = mounts.clone();
        let proposer_of = proposer.clone();
        let configured = CancellationToken::new();
        let done = configured.clone();
        let upgrade_of = upgrade.clone();
        shutdown.spawn(async move {
            replaced
                .configure_later(&*proposer_of, &*upgrade_of, delayed)
                .await;
            replaced
                .update_all_access(&*proposer_of, &*upgrade_of)
                .await;
            done.cancel();
            replaced.follow_access(&*proposer_of, &*upgrade_of).await;
        });
        let fleet = Fleet::new(workers.clone(), &self.dialer);
        let Term {
            context: stores,
            events,
            keys,
            moves,
        } = Term::start(&Start {
            meta: meta.clone(),
            mounts: mounts.clone(),
            journal: proposer.clone(),
            workers: Arc::new(Port::new(fleet.clone(), meta.clone())),
            metrics: self.metrics.namespace.clone(),
            has_predecessor: !founded,
            shutdown: shutdown.clone(),
        })?;
        workers.set_policy(for_workers(meta));

        let other_masters = Arc::new(OtherMasters::default());
        shutdown.spawn(
            other_masters
                .clone()
                .watch(proposer.clone(), self.peers.clone()),
        );
        let watched = mounts.clone();
        shutdown.spawn(async move { watched.watch_health().await });
        shutdown.spawn(membership::promote(proposer.raft().clone()));
        shutdown.spawn(publish_topology(
            workers.clone(),
            mounts.clone(),
            self.metrics.clone(),
        ));
        let renewals = Arc::new(Renewals::new(self.lock_timeout));
        let expiry = Expiry {
            renewals: renewals.clone(),
            meta: meta.clone(),
            mounts: mounts.clone(),
            workers: workers.clone(),
            proposer: proposer.clone(),
        };
        shutdown.spawn(expiry.run());
        let jobs = stores.jobs.clone();
        let namespace = stores.namespace.clone();
        let context = JobContext {
            jobs,
            namespace: namespace.clone(),
            fleet: fleet.clone(),
            proposer: proposer.clone(),
            metrics: self.metrics.clone(),
            moving_scratch: Arc::default(),
        };
        shutdown.spawn(replicate::run(context.clone()));
        shutdown.spawn(pin::sweep(context.clone()));
        shutdown.spawn(outdate::run(context.clone()));
        shutdown.spawn(roster::keep(context.clone()));
        shutdown.spawn(shares::keep_counting(context.clone()));

        let ledger = Arc::new(Ledger::new(context.clone(), mounts.clone()));
        shutdown.spawn(ledger.clone().run());
        Ok(LeaderTerm {
            ledger,
            moves,
            cluster,
            first_ino,

            warmups: Warmups::new(context.clone())?,
            renewals,
            other_masters,
            hanging_calls: HangingCalls::default(),
            context,
            upgrade,
            configured,
            keys,
            events,
            announced: Announced::default(),
            namespace,
            stores,
            mounts,
            fleet,
            shutdown,
        })
    }
}

impl LeaderTerm {
    pub(crate) fn workers(&self) -> &Workers {
        self.fleet.workers()
    }

    /// Publishes the topology, unless that happened a moment ago.
    pub(crate) fn publish(&self) {
        publish(self.workers(), &self.mounts);
    }

    /// Resolves when the workers of the previous leader have had time to register.
    pub(crate) async fn settled(&self) {
        self.workers().settled().await;
    }
}

/// Passes on what heartbeats have said: to the topology, the checks of stores, and the metrics.
async fn publish_topology(workers: Arc<Workers>, mounts: Arc<Mounts>, metrics: Arc<Metrics>) {
    let mut counted = Instant::now();
    loop {
        publish(&workers, &mounts);
        for mount in workers.take_failing() {
            mounts.suspect(mount);
        }
        metrics.workers_live.set(workers.count() as i64);
        let now = Instant::now();
        if now.saturating_duration_since(counted) >= OPENS_INTERVAL {
            let opens = workers.usage(now);
            let opens = mounts.rows().into_iter().filter_map(|(id, mount)| {
                let (all, hits) = opens.get(&(id, None))?.opens();
                Some((mount.spec.path.clone(), all, hits))
            });
            metrics.record_opens(opens);
            counted = now;
        }
        sleep(PUBLISH_INTERVAL).await;
    }
}

fn publish(workers: &Workers, mounts: &Mounts) {
    let rows = || {
        let rows = mounts.rows().into_iter();
        rows.map(|(id, mount)| -> MountRow { (id, mount.spec) })
            .collect()
    };
    workers.publish(rows, Instant::now());
}
