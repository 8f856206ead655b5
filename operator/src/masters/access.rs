//! Keeps the access policy of a cluster up to date at its masters, and after it the keys of its gateways.

use crate::{
    clock,
    informers::Informers,
    masters::{gateway::GatewayPublisher, group::MasterGroup, recovery::await_mounts},
    plan::{
        access::{self, Granted},
        dataset::may_serve,
        view::View,
    },
};
use forebay_client::Error as CallError;
use forebay_proto::v1;
use forebay_types::AccessPolicy;
use kube::runtime::reflector::ObjectRef;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// The policy is sent again after this long, because masters may have been restored from a backup.
const RESEND: Duration = Duration::from_secs(30);
/// Pause between two rounds. Pods that start together get their tickets with one call.
const PAUSE: Duration = Duration::from_millis(100);
/// With many pods, the pause is this many times as long as planning took.
pub(super) const PAUSE_FACTOR: u32 = 20;
const PAUSE_MOST: Duration = Duration::from_secs(5);

/// Runs until it is dropped.
pub(super) async fn publish(
    masters: Arc<MasterGroup>,
    informers: Arc<Informers>,
    mut gateway: GatewayPublisher,
) {
    let mut changes = informers.access.subscribe();
    let mut granted = Granted::default();
    let mut sent = None;
    let mut resend_at = clock::now();
    let mut has_warned = false;
    // A view from before the last call says nothing of its effect.
    let awaits = |view: &View, resend_at| view.awaits_policy && view.seen + RESEND > resend_at;
    loop {
        let view = masters.view();
        if view.quorum.is_none() {
            sent = None;
            sleep(PAUSE).await;
            continue;
        }
        if awaits(&view, resend_at) {
            sent = None;
            if !await_mounts(&masters, &informers).await {
                continue;
            }
        }
        let unless_lost = !view.awaits_policy;
        let view = masters.view();
        changes.mark_unchanged();
        let now = clock::now();
        let names = masters.names();
        let cluster = ObjectRef::new(&names.key.name).within(&names.key.namespace);
        let Some(cluster) = informers.clusters.get(&cluster) else {
            return;
        };
        let mut volumes = informers.volumes_of(names);
        let all = volumes.len();
        volumes.retain(|volume| {
            let dataset = informers.dataset_of(volume);
            dataset.is_none_or(|dataset| may_serve(&dataset, &view.table, &view.usage))
        });
        let are_withheld = volumes.len() < all;
        let buckets = gateway.plan(&cluster, &volumes, &view, &informers);
        let users = informers.claim_users.state();
        let mut needed = access::needed(&informers.pods_of(names), &volumes, &users);
        needed.extend(access::of_gateways(&buckets.tickets));
        granted.update(needed, now);
        let policy = granted.policy(access::limits(&cluster));
        let took = clock::now().duration_since(now).unsigned_abs();
        if sent.as_ref() != Some(&policy) || now >= resend_at {
            let outcome = send(&masters, &policy, unless_lost).await;
            match &outcome {
                Ok(()) => masters.allow_mounts(),
                Err(_) if has_warned => {}
                Err(error) => {
                    tracing::warn!(cluster = %masters.names().key, %error, "cannot update the tickets of nodes; retrying");
                }
            }
            has_warned = outcome.is_err();
            (sent, resend_at) = (outcome.ok().map(|()| policy), now + RESEND);
        }
        // Even if the tickets were refused: a deleted key must end.
        gateway.send(&masters, &view, buckets).await;
        sleep((took * PAUSE_FACTOR).clamp(PAUSE, PAUSE_MOST)).await;
        if sent.is_some() {
            let due = granted
                .next_expiry()
                .map_or(resend_at, |at| at.min(resend_at));
            let wait = due
                .duration_since(clock::now())
                .try_into()
                .unwrap_or_default();
            let matters = |next: &View| {
                gateway.is_outdated(next)
                    || awaits(next, resend_at)
                    || are_withheld && next.seen > view.seen
            };
            tokio::select! {
                () = sleep(wait) => {}
                _ = changes.changed() => {}
                () = masters.wait_for(matters) => {}
            }
        }
    }
}

async fn send(
    masters: &MasterGroup,
    policy: &AccessPolicy,
    unless_lost: bool,
) -> Result<(), CallError> {
    let request = v1::AccessPolicy {
        unless_lost,
        ..policy.into()
    };
    let call = masters.set("set the access policy", |mut admin| async move {
        admin.set_access_policy(request).await
    });
    call.await
}
