//! The access policy of a cluster: a node has a ticket for each volume that a pod on it uses (decision 23).

use crate::plan::{
    cluster::{observed_pod::ObservedPod, worker::WORKER},
    dataset::volume,
};
use forebay_crds::{CacheCluster, Quantity};
use forebay_types::{AccessPolicy, Limits, TenantLimits, Ticket, policy::GATEWAYS};
use k8s_openapi::{
    api::core::v1::PersistentVolume,
    jiff::{SignedDuration, Timestamp},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How long a node keeps a right after its last pod: the FUSE host may still be storing files.
const GRACE: SignedDuration = SignedDuration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    Worker,
    Volume(Ticket),
}

/// Rights with the names of the nodes that have them.
pub type Rights = BTreeSet<(String, Right)>;

/// The rights that nodes need for `members`, the pods of a cluster, and for `users` of its `volumes`.
pub fn needed(
    members: &[Arc<ObservedPod>],
    volumes: &[Arc<PersistentVolume>],
    users: &[Arc<ObservedPod>],
) -> Rights {
    let workers = members.iter().filter(|pod| pod.component() == WORKER);
    let workers = workers.filter_map(|pod| Some((pod.spec.node_name.clone()?, Right::Worker)));
    let mut rights: Rights = workers.collect();
    let tickets: BTreeMap<_, _> = volumes.iter().filter_map(|v| volume::ticket(v)).collect();
    for pod in users {
        let Some(node) = &pod.spec.node_name else {
            continue;
        };
        let used = pod.claims().filter_map(|claim| tickets.get(&claim));
        rights.extend(used.map(|ticket| (node.clone(), Right::Volume(ticket.clone()))));
    }
    rights
}

/// The rights that gateways need, wherever they run.
pub fn of_gateways(tickets: &[Ticket]) -> impl Iterator<Item = (String, Right)> {
    let rights = tickets.iter().cloned().map(Right::Volume);
    rights.map(|right| (GATEWAYS.to_owned(), right))
}

pub fn limits(cluster: &CacheCluster) -> TenantLimits {
    let tenants = cluster.spec.limits.iter().map(|given| {
        let limits = Limits {
            cache: given.cache.as_ref().map(Quantity::bytes),
            pinned: given.pinned.as_ref().map(Quantity::bytes),
            files: given.files,
            mounts: given.mounts,
            requests: given.requests,
        };
        (given.namespace.clone(), limits)
    });
    TenantLimits(tenants.collect())
}

/// The rights that nodes have, each with its expiry once it is no longer needed.
#[derive(Debug, Default)]
pub struct Granted(BTreeMap<(String, Right), Option<Timestamp>>);

impl Granted {
    pub fn update(&mut self, needed: Rights, now: Timestamp) {
        self.0
            .retain(|_, expiry| now < *expiry.get_or_insert(now + GRACE));
        self.0.extend(needed.into_iter().map(|right| (right, None)));
    }

    /// When [`Granted::update`] must be called although nothing has changed.
    pub fn next_expiry(&self) -> Option<Timestamp> {
        self.0.values().flatten().min().copied()
    }

    pub fn policy(&self, limits: TenantLimits) -> AccessPolicy {
        let mut policy = AccessPolicy {
            nodes: BTreeMap::new(),
            limits,
        };
        for (node, right) in self.0.keys() {
            let node = Arc::make_mut(policy.nodes.entry(node.clone()).or_default());
            match right {
                Right::Worker => node.has_worker = true,
                Right::Volume(ticket) => node.tickets.push(ticket.clone()),
            }
        }
        policy
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn rights(namespace: &str, volume: &Value, pod_phase: &str, volume_phase: &str) -> Rights {
        let pod = json!({
            "metadata": {"namespace": namespace, "name": "job"},
            "spec": {"nodeName": "n1", "volumes": [volume]},
            "status": {"phase": pod_phase},
        });
        let attributes = json!({"path": "/ml/data", "subPath": "a//b/", "writable": "true"});
        let volume = json!({
            "spec": {
                "claimRef": {"namespace": "nlp", "name": "job-out"},
                "csi": {"driver": "d", "volumeHandle": "V", "volumeAttributes": attributes},
            },
            "status": {"phase": volume_phase},
        });
        needed(
            &[],
            &[serde_json::from_value(volume).unwrap()],
            &[serde_json::from_value(pod).unwrap()],
        )
    }

    #[test]
    fn only_a_live_pod_with_the_claim_gets_its_node_a_ticket() {
        let claim = json!({"name": "v", "persistentVolumeClaim": {"claimName": "job-out"}});
        let ephemeral = json!({"name": "out", "ephemeral": {}});
        let ticket = Ticket {
            volume: "V".to_owned(),
            path: "/ml/data/a/b".to_owned(),
            writable: true,
        };
        let one: Rights = [("n1".to_owned(), Right::Volume(ticket))].into();
        assert_eq!(rights("nlp", &claim, "Pending", "Bound"), one);
        assert_eq!(rights("nlp", &ephemeral, "Running", "Bound"), one);
        assert!(rights("other", &claim, "Running", "Bound").is_empty());
        assert!(rights("nlp", &claim, "Succeeded", "Bound").is_empty());
        assert!(rights("nlp", &claim, "Running", "Released").is_empty());
    }

    #[test]
    fn a_right_outlasts_its_last_pod_briefly() {
        let (mut granted, start) = (Granted::default(), Timestamp::UNIX_EPOCH);
        granted.update([("n1".to_owned(), Right::Worker)].into(), start);
        assert_eq!(granted.next_expiry(), None);
        for (after, nodes) in [(GRACE * 5, 1), (GRACE * 11 / 2, 1), (GRACE * 6, 0)] {
            granted.update(Rights::new(), start + after);
            assert_eq!(granted.policy(TenantLimits::default()).nodes.len(), nodes);
        }
    }
}
