//! Keeps the access policy of a cluster up to date at its masters.

use crate::{
    clock,
    informers::Informers,
    masters::group::MasterGroup,
    plan::{
        access::{self, Granted},
        dataset::volume,
    },
};
use forebay_client::Error as CallError;
use forebay_proto::v1;
use forebay_types::{AccessPolicy, Code};
use kube::runtime::reflector::ObjectRef;
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// The policy is sent again after this long, because masters may have been restored from a backup.
const RESEND: Duration = Duration::from_secs(30);
/// Pause between two rounds. Pods that start together get their tickets with one call.
const PAUSE: Duration = Duration::from_millis(100);
/// With many pods, the pause is this many times as long as planning took.
const PAUSE_FACTOR: u32 = 20;
const CALL: Duration = Duration::from_secs(5);

/// Runs until it is dropped. While `is_upgrading`, masters without a policy get none.
pub(super) async fn publish(
    masters: Arc<MasterGroup>,
    informers: Arc<Informers>,
    is_upgrading: bool,
) {
    let mut changes = informers.access.subscribe();
    let mut granted = Granted::default();
    let (mut sent, mut resend_at, mut has_warned) = (None, clock::now(), false);
    if is_upgrading {
        masters.allow_mounts();
    }
    loop {
        let view = masters.view();
        if view.quorum.is_none() || (is_upgrading && !view.has_access_policy) {
            sent = None;
            sleep(PAUSE).await;
            continue;
        }
        changes.mark_unchanged();
        let now = clock::now();
        let Some(policy) = plan(&masters, &informers, &mut granted) else {
            return;
        };
        let took = clock::now().duration_since(now).unsigned_abs();
        if sent.as_ref() != Some(&policy) || now >= resend_at {
            let outcome = send(&masters, &policy).await;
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
        sleep((took * PAUSE_FACTOR).clamp(PAUSE, CALL)).await;
        if sent.is_some() {
            let due = granted
                .next_expiry()
                .map_or(resend_at, |at| at.min(resend_at));
            let wait = due
                .duration_since(clock::now())
                .try_into()
                .unwrap_or_default();
            // The next round starts in either case.
            let _ = timeout(wait, changes.changed()).await;
        }
    }
}

/// `None`: the cluster was deleted.
fn plan(
    masters: &MasterGroup,
    informers: &Informers,
    granted: &mut Granted,
) -> Option<AccessPolicy> {
    let names = masters.names();
    let cluster = informers
        .clusters
        .get(&ObjectRef::new(&names.key.name).within(&names.key.namespace))?;
    let volumes = informers
        .volumes
        .state_filter(|v| volume::cluster(v) == Some(&names.uid));
    let needed = access::needed(
        &informers.pods_of(names),
        &volumes,
        &informers.claim_users.state(),
    );
    granted.update(needed, clock::now());
    Some(granted.policy(access::limits(&cluster)))
}

async fn send(masters: &MasterGroup, policy: &AccessPolicy) -> Result<(), CallError> {
    let request = v1::AccessPolicy::from(policy);
    let call = masters.call("set the access policy", |mut admin| async move {
        admin.set_access_policy(request).await
    });
    let late = |_| CallError::new(Code::Timeout, "the leader does not respond");
    timeout(CALL, call).await.map_err(late)?.map(drop)
}
