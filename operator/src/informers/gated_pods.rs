//! Watches the pods that have our scheduling gate.

use super::{Queues, reflector::Reflector};
use crate::plan::{cluster::observed_pod::ObservedPod, name::Key, warmup::gate};
use kube::{
    Client,
    runtime::{reflector::Store, watcher},
};
use std::sync::Arc;

pub(super) fn watch(
    client: &Client,
    queues: &Queues,
    reflector: &Reflector<'_>,
) -> Store<ObservedPod> {
    let queues = queues.clone();
    let changed = move |pod: &ObservedPod| {
        queues.gated_pods.push(&Key::of(pod));
        gate::policies(pod).for_each(|policy| queues.policies.push(&policy));
    };
    reflector.selected(
        client.clone(),
        watcher::Config::default().fields("spec.nodeName="),
        gate::is_gated,
        gate::shrink,
        changed,
    )
}

pub(super) fn waiting_for(pods: &Store<ObservedPod>, policy: &Key) -> Vec<Arc<ObservedPod>> {
    pods.state_filter(|pod| gate::policies(pod).any(|it| it == *policy))
}
