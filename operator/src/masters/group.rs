//! The masters of one cluster: what they reported last, and calls to their leader.

use crate::{
    clock,
    plan::{
        cluster::task::Tasks,
        dataset::mount::{Fault, Row},
        name::Names,
        view::{Change, View},
    },
};
use forebay_client::{Error as CallError, call::error_of};
use forebay_proto::v1::admin_client::AdminClient;
use forebay_rpc::MAX_MESSAGE;
use forebay_seal::SealKey;
use forebay_types::{Address, Code};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{sync::watch, time::timeout};
use tonic::{Status, transport::Channel};

const SET_LIMIT: Duration = Duration::from_secs(5);

/// The masters of a cluster.
pub(crate) struct MasterGroup {
    names: Names,
    observed: AtomicBool,
    /// False until the masters have an access policy: without one, every node could read a new mount.
    may_mount: watch::Sender<bool>,
    settings: RwLock<Settings>,
    view: watch::Sender<Arc<View>>,
    /// Changes by calls that the view may not show yet; locked while a view is replaced.
    changes: Mutex<BTreeMap<String, Change>>,
    leader: RwLock<Option<(Address, Channel)>>,
    /// Why the leader does not take the keys of gateways.
    gateway_fault: Mutex<Option<Fault>>,
    pub(crate) tasks: Mutex<Tasks>,
    /// What the leader is to be told. `None` before the first plan.
    pub(crate) backup_due_s: Mutex<Option<i64>>,
}

/// What the CacheCluster says of its masters.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    pub(crate) replicas: u32,
    /// The key that encrypts credentials for them.
    pub(crate) key: Option<Arc<SealKey>>,
}

impl MasterGroup {
    pub(crate) fn new(names: Names) -> MasterGroup {
        let now = clock::now();
        MasterGroup {
            names,
            observed: AtomicBool::new(false),
            may_mount: watch::Sender::new(false),
            settings: RwLock::default(),
            view: watch::Sender::new(Arc::new(View {
                seen: now,
                leaderless_since: Some(now),
                ..View::default()
            })),
            changes: Mutex::default(),
            leader: RwLock::default(),
            gateway_fault: Mutex::default(),
            tasks: Mutex::default(),
            backup_due_s: Mutex::default(),
        }
    }

    pub(crate) fn names(&self) -> &Names {
        &self.names
    }

    pub(crate) fn settings(&self) -> Settings {
        self.settings.read().clone()
    }

    pub(crate) fn configure(&self, settings: Settings) {
        *self.settings.write() = settings;
    }

    /// Whether this operator has sent them a request, even if it failed. Before that, the view
    /// means nothing.
    pub(crate) fn is_observed(&self) -> bool {
        self.observed.load(Ordering::Acquire)
    }

    /// Notes that they have been sent a request. True: it was the first.
    pub(super) fn set_observed(&self) -> bool {
        !self.observed.swap(true, Ordering::AcqRel)
    }

    pub(super) fn allow_mounts(&self) {
        self.may_mount.send_replace(true);
    }

    /// Waits until mounts may be created.
    pub(super) async fn mounts_allowed(&self) {
        // The sender is ours and does not end.
        let _ = self.may_mount.subscribe().wait_for(|may| *may).await;
    }

    /// The connection to their leader, if one is known.
    pub(crate) fn channel(&self) -> Option<Channel> {
        self.leader.read().clone().map(|(_, channel)| channel)
    }

    /// What they reported last.
    pub(crate) fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }

    /// Waits for a view with a leader of which `holds` is true.
    pub(super) async fn wait_for(&self, holds: impl Fn(&View) -> bool) {
        let mut views = self.view.subscribe();
        // The sender is ours and does not end.
        let _ = views
            .wait_for(|view| view.quorum.is_some() && holds(view))
            .await;
    }

    /// Replaces the view, in which changes since the request may be missing.
    pub(super) fn replace_view(&self, mut view: View) -> Arc<View> {
        let mut changes = self.changes.lock();
        changes.retain(|_, change| change.at >= view.seen);
        view.apply_changes(&*changes);
        let view = Arc::new(view);
        self.view.send_replace(Arc::clone(&view));
        view
    }

    /// Notes what a call has mounted at a path.
    pub(super) fn set_mounted(&self, path: &str, row: Option<Row>) {
        let mut changes = self.changes.lock();
        let at = clock::now();
        changes.insert(path.to_owned(), Change { at, row });
        let mut view = View::clone(&self.view());
        view.apply_changes(changes.get_key_value(path));
        self.view.send_replace(Arc::new(view));
    }

    /// Calls the leader once. Callers report a failure before they retry.
    pub(crate) async fn call<T, F>(
        &self,
        what: &str,
        call: impl FnOnce(AdminClient<Channel>) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let leader = self.leader.read().clone();
        let (address, channel) = leader
            .ok_or_else(|| CallError::new(Code::NotLeader, format!("{what}: no master leads")))?;
        let admin = AdminClient::new(channel).max_decoding_message_size(MAX_MESSAGE);
        let called = call(admin).await;
        called.map_err(|status| error_of(&address, what, &status))
    }

    /// Gives the leader a value, within a time limit.
    pub(super) async fn set<T, F>(
        &self,
        what: &str,
        call: impl FnOnce(AdminClient<Channel>) -> F,
    ) -> Result<(), CallError>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let late = |_| CallError::new(Code::Timeout, "the leader does not respond");
        let called = timeout(SET_LIMIT, self.call(what, call)).await;
        called.map_err(late)?.map(drop)
    }

    pub(crate) fn gateway_fault(&self) -> Option<Fault> {
        self.gateway_fault.lock().clone()
    }

    /// Returns whether it differs from the last one.
    pub(super) fn set_gateway_fault(&self, fault: Option<Fault>) -> bool {
        let mut known = self.gateway_fault.lock();
        let before = std::mem::replace(&mut *known, fault);
        before != *known
    }

    pub(super) fn set_leader(&self, leader: Option<(Address, Channel)>) {
        *self.leader.write() = leader;
    }
}
