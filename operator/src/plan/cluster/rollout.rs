//! Whether the pods of a CacheCluster are being created or replaced, and what that waits for.

use crate::plan::{
    cluster::{master::MASTER, observed::Observed, observed_pod::ObservedPod, worker::WORKER},
    gateway::GATEWAY,
    name::Names,
};
use forebay_crds::{UpdateStrategyType, WorkerGroup};
use k8s_openapi::api::apps::v1::{DaemonSet, StatefulSet};
use kube::ResourceExt as _;

/// A StatefulSet or DaemonSet that does not have its pods yet.
struct Rollout<'a> {
    set: String,
    component: &'static str,
    /// `None` for the masters.
    group: Option<&'a WorkerGroup>,
}

/// What the rollout of the masters, or of the groups that `counts`, waits for. `None`: there is no rollout.
pub(super) fn waits_for(
    observed: &Observed<'_>,
    counts: fn(&WorkerGroup) -> bool,
) -> Option<String> {
    let names = Names::of(observed.cluster);
    let mut rollouts = Vec::new();
    if observed.masters.is_none_or(is_rolling_set) {
        rollouts.push(Rollout {
            set: names.master(),
            component: MASTER,
            group: None,
        });
    }
    for group in observed.cluster.spec.workers.iter().filter(|it| counts(it)) {
        let workers = (WORKER, names.worker(&group.name), &observed.workers);
        let gateways = observed.cluster.spec.gateway.as_ref();
        let gateways =
            gateways.map(|_| (GATEWAY, names.gateway(&group.name), &observed.gateway.sets));
        for (component, set, sets) in std::iter::once(workers).chain(gateways) {
            if sets.get(&group.name).is_none_or(|set| is_rolling(set)) {
                rollouts.push(Rollout {
                    set,
                    component,
                    group: Some(group),
                });
            }
        }
    }
    let messages: Vec<String> = rollouts
        .iter()
        .map(|it| format!("{}: {}", it.set, it.obstacle(observed)))
        .collect();
    (!messages.is_empty()).then(|| messages.join("; "))
}

impl Rollout<'_> {
    fn obstacle(&self, observed: &Observed<'_>) -> String {
        if let Some(why) = observed.refused.get(&self.set) {
            return format!("its pods are refused: {why}");
        }
        let is_own = |pod: &&&ObservedPod| {
            pod.component() == self.component && self.group.is_none_or(|it| it.name == pod.group())
        };
        let pods = observed.pods.iter().filter(is_own);
        // The same pod each time, because each change of the message is a write.
        let first = pods
            .filter_map(|pod| Some((pod.name_any(), awaited(pod)?)))
            .min();
        match first {
            Some((pod, what)) => format!("waiting for pod {pod} {what}"),
            None if self.group.is_none_or(is_automatic) => {
                "pods are being created or replaced".to_owned()
            }
            None => "waiting for you to delete its old pods, because updateStrategy is OnDelete"
                .to_owned(),
        }
    }
}

/// What a pod has to do before a rollout goes on.
fn awaited(pod: &ObservedPod) -> Option<String> {
    let place = pod.node().map_or_default(|node| format!("on node {node} "));
    let containers = &pod.status.container_statuses;
    if pod.metadata.deletion_timestamp.is_some() {
        Some(format!(
            "{place}to stop: if that takes long, look at its log and its node"
        ))
    } else if let Some((_, why)) = pod.trouble() {
        Some(format!("{place}to start: {why}"))
    } else {
        let is_ready = !containers.is_empty() && containers.iter().all(|it| it.ready);
        (!is_ready).then(|| format!("{place}to become ready"))
    }
}

/// Whether Kubernetes replaces the pods of a group by itself.
pub(super) fn is_automatic(group: &WorkerGroup) -> bool {
    group.update_strategy.as_ref().and_then(|it| it.kind) != Some(UpdateStrategyType::OnDelete)
}

fn is_rolling_set(set: &StatefulSet) -> bool {
    let wanted = set.spec.as_ref().and_then(|spec| spec.replicas);
    set.status.as_ref().is_none_or(|status| {
        status.observed_generation != set.metadata.generation
            || status.updated_replicas.unwrap_or(0) < wanted.unwrap_or(0)
            || status.replicas != wanted.unwrap_or(0)
    })
}

fn is_rolling(set: &DaemonSet) -> bool {
    set.status.as_ref().is_none_or(|status| {
        status.observed_generation != set.metadata.generation
            || status.updated_number_scheduled.unwrap_or(0) < status.desired_number_scheduled
    })
}
