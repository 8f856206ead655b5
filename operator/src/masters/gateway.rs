//! Keeps the keys and buckets of a cluster's gateways up to date at its leader. It reads the Secrets
//! itself, so that a deleted key ends even while the reconciliation of the cluster is slow.

use crate::{
    clock,
    controller::Queue,
    informers::{Informers, secrets::Secrets},
    masters::group::MasterGroup,
    plan::{
        dataset::mount::{Fault, Table},
        delivery::Delivery,
        gateway::{
            buckets::{self, Buckets},
            keys::Slot,
        },
        name::{Key, Names},
        reason::Reason,
        secret::SecretState,
        view::View,
    },
};
use forebay_client::Error as CallError;
use forebay_crds::CacheCluster;
use forebay_proto::v1::{GatewayAccess, gateway_access::Tenant};
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::runtime::reflector::ObjectRef;
use std::sync::Arc;

pub(super) struct GatewayPublisher {
    secrets: Secrets,
    clusters: Queue<CacheCluster>,
    delivery: Delivery<GatewayAccess>,
    /// The mounts from which the last buckets were planned. `None`: the cluster has no gateway.
    table: Option<Arc<Table>>,
}

impl GatewayPublisher {
    pub(super) fn new(secrets: Secrets, clusters: Queue<CacheCluster>) -> GatewayPublisher {
        GatewayPublisher {
            secrets,
            clusters,
            delivery: Delivery::Never,
            table: None,
        }
    }

    pub(super) fn plan(
        &mut self,
        cluster: &CacheCluster,
        volumes: &[Arc<PersistentVolume>],
        view: &View,
        informers: &Informers,
    ) -> Buckets {
        let has_gateway = cluster.spec.gateway.is_some();
        self.table = has_gateway.then(|| Arc::clone(&view.table));
        if !has_gateway {
            return Buckets::default();
        }
        buckets::plan(volumes, &view.table, |key: &Key| {
            let dataset = ObjectRef::new(&key.name).within(&key.namespace);
            let dataset = informers.datasets.get(&dataset);
            dataset.is_some_and(|dataset| !dataset.spec.isolated)
        })
    }

    /// Whether a new view calls for another round.
    pub(super) fn is_outdated(&self, view: &View) -> bool {
        self.table.as_ref().is_some_and(|table| {
            *table != view.table || (self.delivery).is_missing(view.has_gateway_access, view.seen)
        })
    }

    /// Sends the buckets with their keys, if that is due.
    pub(super) async fn send(&mut self, masters: &MasterGroup, view: &View, buckets: Buckets) {
        // The call raises the feature level, which a cluster without a gateway must not get by it.
        if self.table.is_none() && !view.has_gateway_access {
            self.delivery = Delivery::Never;
            return self.report(masters, None);
        }
        let Some(access) = self.access(masters.names(), buckets) else {
            return;
        };
        if !(self.delivery).is_due(&access, view.has_gateway_access, view.seen) {
            return;
        }
        let request = access.clone();
        let call = masters.set("set the keys of gateways", |mut admin| async move {
            admin.set_gateway_access(request).await
        });
        let error = call.await.err();
        self.delivery = Delivery::after(access, error.is_none(), clock::now());
        self.report(masters, error.as_ref().and_then(fault));
    }

    /// `None`: an operator that has just started does not know all Secrets yet, and must not end their keys.
    fn access(&self, names: &Names, buckets: Buckets) -> Option<GatewayAccess> {
        let mut tenants = Vec::new();
        for (name, windows) in buckets.windows {
            let mut keys = Vec::new();
            for slot in Slot::both(names, &name) {
                match self.secrets.get(&slot.secret) {
                    SecretState::Present(contents) => keys.extend(slot.key(names, &contents)),
                    SecretState::Loading if matches!(self.delivery, Delivery::Never) => {
                        return None;
                    }
                    _ => {}
                }
            }
            tenants.push(Tenant {
                name,
                keys,
                windows,
            });
        }
        Some(GatewayAccess { tenants })
    }

    fn report(&self, masters: &MasterGroup, fault: Option<Fault>) {
        if masters.set_gateway_fault(fault) {
            self.clusters.push(&masters.names().key);
        }
    }
}

/// What users must know of a failed call. Conditions report a missing leader already.
fn fault(error: &CallError) -> Option<Fault> {
    (!error.code.is_transient()).then(|| Fault {
        reason: Reason::GatewaysDown,
        message: error.to_string(),
    })
}
