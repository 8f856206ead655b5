//! The state of the gateway in the status of its CacheCluster.

use crate::plan::{
    cluster::{observed::Observed, observed_pod::trouble},
    condition::{Finding, GATEWAY_READY},
    dataset::mount::Fault,
    gateway::{GATEWAY, keys, objects::endpoint},
    name::Names,
    reason::Reason,
};
use forebay_crds::GatewayStatus;
use k8s_openapi::api::apps::v1::DaemonSetStatus;

/// Maximum number of Secrets that a message names.
const NAMED: usize = 5;

#[derive(Debug, Default)]
pub struct State {
    pub status: Option<GatewayStatus>,
    /// `None` without `spec.gateway`.
    pub ready: Option<Finding>,
    /// Causes of the condition `Degraded`.
    pub faults: Vec<(Reason, String)>,
}

pub fn state(observed: &Observed<'_>, keys: &keys::Plan) -> State {
    let names = Names::of(observed.cluster);
    let sum = |of: fn(&DaemonSetStatus) -> i32| {
        let sets = observed.gateway.sets.values();
        let counts = sets.filter_map(|set| set.status.as_ref()).map(of);
        counts.sum::<i32>().max(0) as u32
    };
    let gateway = observed.cluster.spec.gateway.as_ref();
    let status = GatewayStatus {
        endpoint: gateway.map_or_default(|it| endpoint(&names, it)),
        replicas: sum(|status| status.desired_number_scheduled),
        ready: sum(|status| status.number_ready),
        namespaces: keys.namespaces.iter().cloned().collect(),
    };
    let secrets = keys.faults.iter().chain(&observed.gateway.not_written);
    let secrets = secrets.take(NAMED).map(parts);
    if gateway.is_none() {
        return State {
            status: Some(status).filter(|status| !status.namespaces.is_empty()),
            ready: None,
            faults: secrets.collect(),
        };
    }
    let cause = observed.gateway.not_delivered.as_ref().map(parts);
    let cause = cause.or_else(|| pods_fault(observed, &names, &status));
    let ready = match &cause {
        _ if status.ready > 0 => {
            let message = format!("S3 clients can use {}", status.endpoint);
            Finding::yes(GATEWAY_READY, Reason::Serving, message)
        }
        Some((reason, message)) => Finding::no(GATEWAY_READY, *reason, message),
        None => {
            let message = format!("no gateway is ready yet: {}", remedy(observed, &names));
            Finding::no(GATEWAY_READY, Reason::GatewaysStarting, message)
        }
    };
    State {
        status: Some(status),
        ready: Some(ready),
        faults: cause.into_iter().chain(secrets).collect(),
    }
}

fn parts(fault: &Fault) -> (Reason, String) {
    (fault.reason, fault.message.clone())
}

/// Why gateways are missing, unless the first ones are still starting.
fn pods_fault(
    observed: &Observed<'_>,
    names: &Names,
    status: &GatewayStatus,
) -> Option<(Reason, String)> {
    if status.ready >= status.replicas {
        return None;
    }
    let pods = observed.pods.iter().copied();
    let pods: Vec<_> = pods.filter(|pod| pod.component() == GATEWAY).collect();
    let refused = || {
        let mut groups = observed.gateway.sets.keys();
        let why = groups.find_map(|group| observed.refused.get(&names.gateway(group)))?;
        Some((Reason::PodsRefused, why.clone()))
    };
    let down = || {
        let mut before = observed.cluster.status.iter().flat_map(|s| &s.conditions);
        let has_started =
            before.any(|c| c.type_ == GATEWAY_READY && c.reason != Reason::GatewaysStarting);
        has_started.then(|| (Reason::GatewaysDown, remedy(observed, names)))
    };
    let (reason, why) = trouble(&pods).or_else(refused).or_else(down)?;
    let ready = status.ready;
    let replicas = status.replicas;
    let message = format!("{ready} of {replicas} gateways are ready: {why}");
    Some((reason, message))
}

fn remedy(observed: &Observed<'_>, names: &Names) -> String {
    let gateway = observed.cluster.spec.gateway.as_ref();
    // The pods wait for it without a state that says so.
    let tls = gateway.and_then(|gateway| gateway.tls.as_ref());
    let tls = tls.map(|tls| format!("check that Secret {} exists, and run ", tls.secret_name));
    format!(
        "{}kubectl describe pods -n {} -l app.kubernetes.io/instance={},app.kubernetes.io/component={GATEWAY}",
        tls.unwrap_or_default(),
        names.key.namespace,
        names.key.name
    )
}
