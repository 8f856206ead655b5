//! The mounts that the masters have lost while this worker ran. Files that are open for writing still name them.

use forebay_client::Master;
use forebay_proto::v1::LostRequest;
use forebay_types::{MountId, ShownMount};
use forebay_ufs::StoreId;
use parking_lot::Mutex;
use std::{collections::HashMap, time::Duration};
use tokio::time::timeout;

/// How long a new topology waits for the leader's answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The primary store and the path of each.
#[derive(Debug, Default)]
pub(crate) struct LostMounts(Mutex<HashMap<MountId, (StoreId, String)>>);

impl LostMounts {
    /// Remembers a mount that has left the topology, unless it was unmounted.
    pub(crate) async fn note(&self, master: &Master, id: MountId, spec: &ShownMount) {
        let mut client = master.write_back();
        if spec.is_writable()
            && let Ok(Ok(answer)) = timeout(TIMEOUT, client.lost(LostRequest { mount: id.0 })).await
            && answer.get_ref().is_lost
        {
            let store = StoreId::of(spec).swap_remove(0);
            self.0.lock().insert(id, (store, spec.path.clone()));
        }
    }

    pub(super) fn get(&self, id: MountId) -> Option<(StoreId, String)> {
        self.0.lock().get(&id).cloned()
    }
}
