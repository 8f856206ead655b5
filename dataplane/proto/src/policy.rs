//! Converts access policies to messages and back.

use crate::v1;
use forebay_types::{AccessPolicy, Limits, NodePolicy, TenantLimits, Ticket};
use std::{collections::BTreeMap, sync::Arc};

impl From<&AccessPolicy> for v1::AccessPolicy {
    fn from(policy: &AccessPolicy) -> v1::AccessPolicy {
        let ticket = |Ticket {
                          volume,
                          path,
                          writable,
                      }| v1::Ticket {
            volume,
            path,
            writable,
        };
        let nodes = policy.nodes.iter().map(|(name, node)| {
            let tickets = node.tickets.iter().cloned().map(ticket).collect();
            let has_worker = node.has_worker;
            (
                name.clone(),
                v1::NodePolicy {
                    has_worker,
                    tickets,
                },
            )
        });
        v1::AccessPolicy {
            unless_lost: false,
            nodes: nodes.collect(),
            limits: limits_to_wire(&policy.limits),
        }
    }
}

impl From<v1::AccessPolicy> for AccessPolicy {
    fn from(policy: v1::AccessPolicy) -> AccessPolicy {
        let ticket = |v1::Ticket {
                          volume,
                          path,
                          writable,
                      }| Ticket {
            volume,
            path,
            writable,
        };
        let nodes = policy.nodes.into_iter().map(|(name, node)| {
            let tickets = node.tickets.into_iter().map(ticket).collect();
            let has_worker = node.has_worker;
            (
                name,
                Arc::new(NodePolicy {
                    has_worker,
                    tickets,
                }),
            )
        });
        AccessPolicy {
            nodes: nodes.collect(),
            limits: limits_from_wire(&policy.limits),
        }
    }
}

impl From<Limits> for v1::Limits {
    fn from(limits: Limits) -> v1::Limits {
        v1::Limits {
            cache: limits.cache,
            pinned: limits.pinned,
            files: limits.files,
            mounts: limits.mounts,
            requests: limits.requests,
        }
    }
}

pub fn limits_to_wire(limits: &TenantLimits) -> BTreeMap<String, v1::Limits> {
    let tenants = limits.0.iter();
    tenants
        .map(|(tenant, limits)| (tenant.clone(), (*limits).into()))
        .collect()
}

pub fn limits_from_wire(limits: &BTreeMap<String, v1::Limits>) -> TenantLimits {
    let tenants = limits.iter().map(|(tenant, l)| {
        let limits = Limits {
            cache: l.cache,
            pinned: l.pinned,
            files: l.files,
            mounts: l.mounts,
            requests: l.requests,
        };
        (tenant.clone(), limits)
    });
    TenantLimits(tenants.collect())
}

impl std::fmt::Debug for v1::gateway_access::Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Key({})", self.id)
    }
}
