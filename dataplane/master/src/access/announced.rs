//! What the operator announces to the leader outside the journal: the keys of S3 gateways, the pods of volumes, and the
//! time of the next backup. A new leader starts without them (decision 50).

use forebay_proto::v1::{GatewayAccess, GatewayAccessResponse, Host, VolumePods};
use parking_lot::RwLock;

#[derive(Default)]
pub(crate) struct Announced {
    /// With a random digest, which reveals nothing of the keys.
    access: RwLock<Option<(u64, GatewayAccess)>>,
    pods: RwLock<Option<VolumePods>>,
    pub(crate) backup_due_s: RwLock<i64>,
}

impl Announced {
    /// Returns whether it has changed.
    pub(crate) fn set_gateway_access(&self, new: GatewayAccess) -> bool {
        let mut access = self.access.write();
        let has_changed = access.as_ref().is_none_or(|(_, old)| *old != new);
        if has_changed {
            *access = Some((uuid::Uuid::new_v4().as_u64_pair().1, new));
        }
        has_changed
    }

    pub(crate) fn has_gateway_access(&self) -> bool {
        self.access.read().is_some()
    }

    pub(crate) fn gateway_access(&self, known: u64) -> GatewayAccessResponse {
        match &*self.access.read() {
            Some((digest, access)) if *digest != known => GatewayAccessResponse {
                access: Some(access.clone()),
                digest: *digest,
            },
            _ => GatewayAccessResponse {
                access: None,
                digest: known,
            },
        }
    }

    pub(crate) fn set_pods(&self, pods: VolumePods) {
        *self.pods.write() = Some(pods);
    }

    pub(crate) fn has_pods(&self) -> bool {
        self.pods.read().is_some()
    }

    /// The nodes with pods that use a volume.
    pub(crate) fn hosts(&self, volume: &str) -> Vec<Host> {
        let pods = self.pods.read();
        let volume = pods.as_ref().and_then(|pods| pods.volumes.get(volume));
        volume.map_or_default(|volume| volume.hosts.clone())
    }
}
