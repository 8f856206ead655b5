//! Reconciles WarmupPolicies.

use crate::{
    clock,
    error::Result,
    event::Events,
    informers::Informers,
    masters::{calls, group::MasterGroup, monitor::MasterMonitor},
    metrics::Metrics,
    plan::{
        condition,
        dataset::mount::reason,
        name::{Key, cluster_of, uid},
        warmup::{
            self, Plan,
            observed::{Attempt, Call, Masters, Observed},
        },
    },
    status::StatusWriter,
};
use forebay_client::Error as CallError;
use forebay_crds::{Dataset, WarmupPolicy};
use forebay_types::Code;
use k8s_openapi::jiff::Timestamp;
use kube::{ResourceExt, runtime::reflector::ObjectRef as Ref};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::timeout;

/// Timeout of calls to masters.
const CALL: Duration = Duration::from_secs(8);

pub(crate) struct WarmupController {
    pub(crate) informers: Arc<Informers>,
    pub(crate) status: StatusWriter,
    pub(crate) events: Events,
    pub(crate) monitor: Arc<MasterMonitor>,
    pub(crate) metrics: Arc<Metrics>,
    /// By the uid of the policy.
    pub(crate) remembered: Mutex<BTreeMap<String, Remembered>>,
    /// When this operator became the leader.
    pub(crate) started: Timestamp,
}

/// State that is not kept in the API server.
#[derive(Clone, Default)]
pub(crate) struct Remembered {
    /// The last call.
    attempt: Option<Attempt>,
    /// The cluster of its Dataset, which may be deleted before the policy.
    cluster: Option<Key>,
}

/// The masters that run a policy.
enum Reach {
    /// There is no cluster.
    NoCluster,
    /// This operator has not sent them a request yet.
    Unobserved,
    Observed(Arc<MasterGroup>),
}

impl WarmupController {
    pub(crate) async fn reconcile(&self, policy: Arc<WarmupPolicy>) -> Result<Option<Duration>> {
        let key = Key::of(&*policy);
        let id = uid(&*policy);
        let dataset = Ref::new(&policy.spec.dataset_ref.name).within(&key.namespace);
        let dataset = self.informers.datasets.get(&dataset);
        let mut remembered = self.remembered.lock().get(&id).cloned().unwrap_or_default();
        if let Some(dataset) = &dataset {
            remembered.cluster = Some(cluster_of(dataset));
        }
        let mut reach = self.masters(remembered.cluster.as_ref());
        if matches!(reach, Reach::Unobserved) && policy.status.is_some() {
            // An operator that has just started must not report what it does not know yet. The
            // first response of the masters requeues the object.
            return Ok(None);
        }
        if let Reach::Observed(masters) = &reach
            && let Some(grace) = masters.view().grace(clock::now())
            && policy.metadata.deletion_timestamp.is_none()
            && policy.status.is_some()
        {
            return Ok(Some(grace));
        }
        let mut plan = self.plan(&policy, dataset.as_deref(), &reach, &remembered);
        if plan.finalizer && policy.metadata.deletion_timestamp.is_none() {
            self.status.set_finalizer(&*policy, true).await?;
        }
        if let (Some(call), Reach::Observed(masters)) = (plan.call.take(), &reach) {
            let made = self.call(&key, &id, masters, call, remembered.attempt.take());
            remembered.attempt = Some(made.await);
            reach = self.masters(remembered.cluster.as_ref());
            plan = self.plan(&policy, dataset.as_deref(), &reach, &remembered);
        }
        if let Some((reason, note)) = &plan.note {
            self.events.emit(&*policy, false, *reason, note).await;
        }
        if !plan.finalizer {
            self.remembered.lock().remove(&id);
            self.status.set_finalizer(&*policy, false).await?;
            return Ok(None);
        }
        self.remembered.lock().insert(id, remembered);
        self.write_status(&policy, &plan).await?;
        Ok(plan.requeue_after)
    }

    fn masters(&self, cluster: Option<&Key>) -> Reach {
        let cluster = cluster.map(|key| Ref::new(&key.name).within(&key.namespace));
        let cluster = cluster.and_then(|cluster| self.informers.clusters.get(&cluster));
        match cluster.map(|cluster| self.monitor.get(&uid(&*cluster))) {
            None => Reach::NoCluster,
            Some(Some(masters)) if masters.is_observed() => Reach::Observed(masters),
            Some(_) => Reach::Unobserved,
        }
    }

    fn plan(
        &self,
        policy: &WarmupPolicy,
        dataset: Option<&Dataset>,
        reach: &Reach,
        remembered: &Remembered,
    ) -> Plan {
        let view = match reach {
            Reach::Observed(masters) => Some(masters.view()),
            Reach::NoCluster | Reach::Unobserved => None,
        };
        let named = &policy.spec.dataset_ref.name;
        let named = Key::new(policy.namespace().unwrap_or_default(), named);
        let unreadable = self.informers.unreadable.get::<Dataset>(&named);
        let caches = view.as_ref().map_or_default(|view| view.caches());
        let pods = self.informers.waiting_for(&Key::of(policy));
        warmup::plan(&Observed {
            newest_pod: pods
                .iter()
                .filter_map(|pod| Some(pod.creation_timestamp()?.0))
                .max(),
            policy,
            dataset,
            unreadable: unreadable.as_ref(),
            masters: match &view {
                None if matches!(reach, Reach::NoCluster) => Masters::Absent,
                None => Masters::NoLeader {
                    since: self.started,
                },
                Some(view) if view.quorum.is_none() => Masters::NoLeader {
                    since: view.leaderless_since.unwrap_or(view.seen),
                },
                Some(view) => Masters::Leading {
                    warmups: &view.warmups,
                    workers: view.live_workers().len() as u32,
                    caches: &caches,
                    caches_since: view.caches_since,
                    seen: view.seen,
                },
            },
            attempt: remembered.attempt.as_ref(),
            now: clock::now(),
        })
    }

    async fn call(
        &self,
        key: &Key,
        id: &str,
        masters: &MasterGroup,
        call: Call,
        before: Option<Attempt>,
    ) -> Attempt {
        let (kind, made) = match call.clone() {
            Call::Start(request) => {
                if !before.as_ref().is_some_and(|it| it.call.is_as(&call)) {
                    tracing::info!(policy = %key, run = request.run, "starting a run");
                }
                let started = timeout(CALL, calls::start_warmup(masters, *request)).await;
                ("start_warmup", started)
            }
            Call::Remove => {
                let removed = timeout(CALL, calls::remove_warmup(masters, id.to_owned())).await;
                ("remove_warmup", removed)
            }
        };
        let made = made.unwrap_or_else(|_| {
            let text = format!("no response within {} s", CALL.as_secs());
            Err(CallError::new(Code::Timeout, text))
        });
        let failed = match made {
            Ok(()) => {
                self.metrics.call(kind, "Done");
                None
            }
            Err(error) => {
                // The file of `waitFor` is missing, which the conditions say.
                if error.code != Code::Busy {
                    self.metrics.call(kind, reason(error.code).as_str());
                    tracing::warn!(policy = %key, %error, "{kind} has failed");
                }
                let same = before.filter(|before| before.call.is_as(&call));
                let failures = same
                    .and_then(|b| b.failed)
                    .map_or(0, |(failures, _)| failures);
                Some((failures + 1, error))
            }
        };
        Attempt {
            call,
            at: clock::now(),
            failed,
        }
    }

    async fn write_status(&self, policy: &WarmupPolicy, plan: &Plan) -> Result<()> {
        let before = policy.status.as_ref();
        let conditions = before.map_or_default(|s| s.conditions.as_slice());
        let generation = policy.metadata.generation;
        let mut status = plan.status.clone();
        status.waiting_pods = Some(self.informers.waiting_for(&Key::of(policy)).len() as u32)
            .filter(|pods| *pods > 0);
        let findings = condition::with_progress(&plan.findings, false);
        status.conditions = condition::merge(conditions, &findings, generation, clock::now());
        self.status.write(policy, before, &status).await?;
        for finding in condition::transitions(conditions, &plan.findings) {
            self.events.emit_transition(policy, finding).await;
        }
        Ok(())
    }
}
