//! Asks the masters of every cluster every few seconds for their state, and requests the
//! reconciliation of the objects that a change concerns.

use crate::{
    clock,
    informers::{Informers, Queues, secrets::Secrets},
    masters::{
        access,
        calls::remove_warmup,
        gateway::GatewayPublisher,
        group::{MasterGroup, Settings},
        locations, recovery,
    },
    plan::{
        cluster::{drain, task::Task},
        name::{Key, Names},
        view::{Disk, View, Warmups},
    },
};
use forebay_client::call::{jittered, share};
use forebay_crds::{DrainStatus, WarmupPolicy};
use forebay_proto::{
    convert::code_of,
    v1::{self, admin_client::AdminClient, raft_client::RaftClient},
};
use forebay_rpc::{Dialer, MAX_MESSAGE};
use forebay_service::Shutdown;
use forebay_types::{Address, Level};
use futures::future::join_all;
use k8s_openapi::jiff::SignedDuration;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

/// Interval of requests to the masters of a cluster.
const INTERVAL: Duration = Duration::from_secs(3);
/// How long a master may take to respond.
const RESPONSE: Duration = Duration::from_secs(2);
/// Interval in which changed figures of tiers and mounts are reported if nothing else changes: each
/// time is a write to the API server.
const USAGE_INTERVAL: SignedDuration = SignedDuration::from_secs(20);

/// Seconds after which a drain ends once its node is no longer cordoned.
const DRAIN_LEASE_S: u32 = 30;

/// Address of the master with a number.
pub type Dial = Arc<dyn Fn(&Names, u64) -> Result<Address, String> + Send + Sync>;

/// Monitors the masters of all clusters.
pub(crate) struct MasterMonitor {
    dialer: Dialer,
    dial: Dial,
    queues: Queues,
    secrets: Secrets,
    shutdown: Shutdown,
    informers: Weak<Informers>,
    monitored: Mutex<BTreeMap<String, Monitored>>,
}

struct Monitored {
    masters: Arc<MasterGroup>,
    task: Shutdown,
    started: bool,
}

impl MasterMonitor {
    pub(crate) fn new(
        dialer: Dialer,
        dial: Dial,
        queues: Queues,
        secrets: Secrets,
        informers: &Arc<Informers>,
        shutdown: Shutdown,
    ) -> MasterMonitor {
        MasterMonitor {
            dialer,
            dial,
            queues,
            secrets,
            shutdown,
            informers: Arc::downgrade(informers),
            monitored: Mutex::default(),
        }
    }

    /// The masters of a cluster with these settings. Monitoring them starts once it is known
    /// whether there is a key (`key_known`): without it, all credentials would seem to differ.
    pub(crate) fn monitor(
        self: &Arc<MasterMonitor>,
        names: &Names,
        settings: Settings,
        key_known: bool,
    ) -> Arc<MasterGroup> {
        let mut all = self.monitored.lock();
        let monitored = all.entry(names.uid.clone()).or_insert_with(|| Monitored {
            masters: Arc::new(MasterGroup::new(names.clone())),
            task: self.shutdown.part(),
            started: false,
        });
        let masters = &monitored.masters;
        let is_rotated = masters.settings().key != settings.key;
        masters.configure(settings);
        if let Some(informers) = self.informers.upgrade().filter(|_| is_rotated) {
            self.queues.users(&informers.datasets, &names.key);
        }
        if key_known && !monitored.started {
            monitored.started = true;
            let observing = observe(Arc::clone(self), Arc::clone(masters));
            monitored.task.spawn(observing);
            if let Some(informers) = self.informers.upgrade() {
                let locating = locations::publish(Arc::clone(masters), Arc::clone(&informers));
                monitored.task.spawn(locating);
                monitored.task.spawn(access::publish(
                    Arc::clone(masters),
                    informers,
                    GatewayPublisher::new(self.secrets.clone(), self.queues.clusters.clone()),
                ));
            }
        }
        Arc::clone(masters)
    }

    /// The masters of the cluster with that uid, if they are monitored.
    pub(crate) fn get(&self, uid: &str) -> Option<Arc<MasterGroup>> {
        let monitored = self.monitored.lock();
        Some(Arc::clone(&monitored.get(uid)?.masters))
    }

    /// Starts a backup or a recovery. The cluster is requeued when it ends.
    pub(crate) fn start(&self, masters: &Arc<MasterGroup>, task: Task) {
        let names = masters.names();
        let monitored = self.monitored.lock();
        let (Ok(address), Some(monitored)) =
            ((self.dial)(names, task.master), monitored.get(&names.uid))
        else {
            return;
        };
        let masters = Arc::clone(masters);
        let channel = self.dialer.channel(&address);
        let clusters = self.queues.clusters.clone();
        masters.tasks.lock().is_running = true;
        monitored.task.spawn(async move {
            recovery::run(&masters, channel, task).await;
            clusters.push(&masters.names().key);
        });
    }

    /// Stops monitoring clusters that no longer exist.
    pub(crate) fn sweep(&self, exists: impl Fn(&Key, &str) -> bool) {
        self.monitored.lock().retain(|uid, monitored| {
            let stays = exists(&monitored.masters.names().key, uid);
            if !stays {
                monitored.task.begin();
            }
            stays
        });
    }

    /// Requests the reconciliation of the objects that a new view concerns.
    fn notify(&self, masters: &MasterGroup, first: bool, before: &View, after: &View) {
        let key = &masters.names().key;
        self.queues.clusters.push(key);
        let Some(informers) = self.informers.upgrade() else {
            return;
        };
        for claim in after.changed_claims(before) {
            self.queues.claims.push(&claim);
        }
        if first || after.availability_changed(before) {
            self.queues.users(&informers.datasets, key);
            for policy in informers.warmers(key) {
                self.queues.policies.push(&Key::of(&*policy));
            }
            return;
        }
        for dataset in after.changed_datasets(before) {
            self.queues.datasets.push(&dataset);
        }
        let warmed = after.changed_warmups(before);
        for policy in informers.policies_with(&warmed) {
            self.queues.policies.push(&Key::of(&*policy));
        }
    }

    /// Ends the warm-ups of policies that were deleted while no master was reachable.
    async fn end_orphans(&self, masters: &MasterGroup, view: &View) {
        let (Warmups::Known(warmups), Some(informers)) = (&view.warmups, self.informers.upgrade())
        else {
            return;
        };
        // A warm-up may belong to a policy that cannot be read.
        if !informers.unreadable.of::<WarmupPolicy>().is_empty() {
            return;
        }
        for name in warmups.keys().filter(|name| is_uid(name)) {
            if informers.policies_with(&[name.clone()].into()).is_empty() {
                let ended = timeout(RESPONSE, remove_warmup(masters, name.clone())).await;
                tracing::info!(cluster = %masters.names().key, name, done = matches!(ended, Ok(Ok(()))), "ending the warm-up of a deleted policy");
            }
        }
    }
}

/// Observes the masters of a cluster until the task ends.
async fn observe(monitor: Arc<MasterMonitor>, masters: Arc<MasterGroup>) {
    let mut channels = BTreeMap::new();
    let mut notified = (View::default(), clock::now());
    // At least once even without a policy, which may have been deleted while no operator ran.
    let mut warmups_known = false;
    loop {
        let informers = monitor.informers.upgrade();
        let with_warmups = !warmups_known
            || informers.is_some_and(|all| !all.warmers(&masters.names().key).is_empty());
        let view = ask(&monitor, &masters, with_warmups, &mut channels).await;
        let now = view.seen;
        let view = masters.replace_view(view);
        let (last, at) = &notified;
        if !matches!(view.warmups, Warmups::Unknown) {
            warmups_known = true;
        }
        let first = masters.set_observed();
        monitor.end_orphans(&masters, &view).await;
        let usage = view.used() != last.used() && now.duration_since(*at) >= USAGE_INTERVAL;
        let changed = first || view.differs(last) || view.availability_changed(last);
        if changed
            || usage
            || !view.changed_datasets(last).is_empty()
            || !view.changed_warmups(last).is_empty()
        {
            monitor.notify(&masters, first, last, &view);
            notified = (View::clone(&view), now);
        }
        sleep(jittered(INTERVAL, share())).await;
    }
}

/// Asks all masters for the quorum, and the leader for everything else.
async fn ask(
    monitor: &MasterMonitor,
    masters: &MasterGroup,
    with_warmups: bool,
    channels: &mut BTreeMap<u64, (Address, Channel)>,
) -> View {
    let before = masters.view();
    let replicas = u64::from(masters.settings().replicas);
    let mut view = View {
        seen: clock::now(),
        ..View::default()
    };
    let leaving = monitor
        .informers
        .upgrade()
        .map_or_default(|all| all.leaving_nodes(masters.names()));
    channels.retain(|id, _| *id <= replicas);
    for id in 1..=replicas {
        if let Ok(address) = (monitor.dial)(masters.names(), id) {
            let channel = || monitor.dialer.channel(&address);
            channels
                .entry(id)
                .or_insert_with(|| (address.clone(), channel()));
        }
    }
    let answers = join_all(channels.values().map(|(_, channel)| async {
        let mut admin = AdminClient::new(channel.clone());
        let request = v1::QuorumRequest { of_leader: false };
        let answer = timeout(RESPONSE, admin.quorum(request)).await;
        Some(answer.ok()?.ok()?.into_inner())
    }));
    let answers: Vec<_> = answers.await.into_iter().flatten().collect();
    view.set_quorum(&answers);
    let leader = view.quorum.as_ref().and_then(|q| channels.get(&q.leader));
    masters.set_leader(leader.cloned());
    let admin = leader.map(|(_, channel)| {
        AdminClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE)
    });
    let report = match admin.clone() {
        Some(mut admin) => {
            let report = timeout(RESPONSE, admin.report(v1::ReportRequest {})).await;
            report.ok().and_then(Result::ok)
        }
        None => None,
    };
    if let (Some(report), Some(mut admin)) = (report, admin) {
        if Level(report.get_ref().level) < Level::FLOOR {
            view.below_floor = raise_to_floor(admin.clone()).await.err();
        }
        set_zones(monitor, masters, admin.clone(), report.get_ref()).await;
        let due = *masters.backup_due_s.lock();
        if let Some(at_s) = due.filter(|at_s| *at_s != report.get_ref().backup_due_s) {
            // The next report shows whether it has arrived.
            let _ = timeout(RESPONSE, admin.set_backup_due(v1::BackupDue { at_s })).await;
        }
        view.set_report(report.into_inner());
        let live = view.live_workers();
        let drains = leaving.iter().filter_map(|(name, node)| {
            let worker = node
                .worker
                .clone()
                .filter(|it| live.contains_key(it.as_str()))?;
            Some(drain(admin.clone(), name.clone(), worker, &before))
        });
        view.drains = join_all(drains).await;
        view.drains = drain::with_masters(&view, &leaving, masters.names());
        if with_warmups {
            match timeout(RESPONSE, admin.warmups(v1::WarmupsRequest {})).await {
                Ok(Ok(answer)) => view.set_warmups(answer.into_inner()),
                // The last ones, until the next request.
                _ => view.warmups = before.warmups.clone(),
            }
        }
    } else {
        // Followers still name the leader for a moment after it has failed.
        view.quorum = None;
        view.disks = disks(channels).await;
        view.leaderless_since = Some(before.leaderless_since.unwrap_or(view.seen));
        view.table = Arc::clone(&before.table);
        view.warmups = before.warmups.clone();
    }
    view.keep_usage(&before, USAGE_INTERVAL);
    view.caches_since = if view.caches() == before.caches() {
        before.caches_since
    } else {
        view.seen
    };
    view
}

/// Raises the feature level of a cluster whose masters still run the previous release. Fails with what prevents that.
async fn raise_to_floor(mut admin: AdminClient<Channel>) -> Result<(), String> {
    let raise = async {
        let known = match admin.levels(v1::LevelsRequest {}).await {
            Ok(levels) => Level(levels.into_inner().highest),
            Err(status) if code_of(&status).is_transient() => {
                return Err(status.message().to_owned());
            }
            Err(_) => Level::BASE,
        };
        if let Some(why) = known.refuse_peer("the leading master") {
            return Err(why);
        }
        let raised = admin.finish_upgrade(v1::FinishUpgradeRequest {}).await;
        raised
            .map(drop)
            .map_err(|status| status.message().to_owned())
    };
    let waits = || Err("the leader waits for workers and FUSE hosts".to_owned());
    timeout(RESPONSE, raise).await.unwrap_or_else(|_| waits())
}

/// Tells the leader the zones of the nodes, unless it has them.
async fn set_zones(
    monitor: &MasterMonitor,
    masters: &MasterGroup,
    mut admin: AdminClient<Channel>,
    report: &v1::ReportResponse,
) {
    let informers = monitor.informers.upgrade();
    let Some(zones) = informers.and_then(|all| all.zones(masters.names())) else {
        return;
    };
    if zones.revision != report.zones_revision
        && let Ok(Err(refusal)) = timeout(RESPONSE, admin.set_zones(zones)).await
    {
        tracing::warn!(cluster = %masters.names().key, why = refusal.message(), "cannot set the zones of the nodes; retrying");
    }
}

/// What each master that answers has of the metadata.
async fn disks(channels: &BTreeMap<u64, (Address, Channel)>) -> BTreeMap<u64, Disk> {
    let answers = channels.iter().map(|(id, (_, channel))| async {
        let mut raft = RaftClient::new(channel.clone());
        let answer = timeout(RESPONSE, raft.hello(v1::HelloRequest::default())).await;
        Some((*id, answer.ok()?.ok()?.into_inner().into()))
    });
    join_all(answers).await.into_iter().flatten().collect()
}

/// Starts or continues the drain of the worker at an address.
async fn drain(
    mut admin: AdminClient<Channel>,
    node: String,
    worker: String,
    before: &View,
) -> DrainStatus {
    let request = v1::DrainRequest {
        worker,
        lease_s: DRAIN_LEASE_S,
        starts_pass: false,
    };
    let job = match timeout(RESPONSE, admin.drain(request)).await {
        Ok(Ok(job)) => Ok(job.into_inner()),
        Ok(Err(status)) if !code_of(&status).is_transient() => Err(status.message().to_owned()),
        // The last state, until the next request.
        _ => match before.drains.iter().find(|drain| drain.node == node) {
            Some(last) => return last.clone(),
            None => Ok(v1::Job::default()),
        },
    };
    drain::status(node, job)
}

/// Whether a name is a uid, as the operator gives warm-ups; people give them other names.
fn is_uid(name: &str) -> bool {
    let mut parts = name.split('-').map(str::len);
    name.len() == 36
        && name.bytes().all(|b| b == b'-' || b.is_ascii_hexdigit())
        && parts.by_ref().eq([8, 4, 4, 4, 12])
}

#[cfg(test)]
mod tests {
    use super::is_uid;

    #[test]
    fn only_warmups_named_by_the_operator_are_ended() {
        assert!(is_uid("0b5a3c52-2d1c-4b7e-9a53-0f8f5a1d2c3e"));
        for name in [
            "nightly",
            "",
            "0b5a3c522d1c4b7e9a530f8f5a1d2c3e",
            "zb5a3c52-2d1c-4b7e-9a53-0f8f5a1d2c3e",
        ] {
            assert!(!is_uid(name), "{name}");
        }
    }
}
