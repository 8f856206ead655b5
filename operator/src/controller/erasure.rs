//! Deletes the DaemonSets that erase cache directories, each once all nodes have finished.

use crate::{
    apply::Applier,
    error::Result,
    plan::{
        cluster::erase,
        name::{Key, uid},
        object::Kind,
    },
};
use k8s_openapi::api::apps::v1::DaemonSet;
use std::{sync::Arc, time::Duration};

pub(crate) struct ErasureController {
    pub(crate) applier: Arc<Applier>,
    /// The operator's own namespace. DaemonSets elsewhere are not ours.
    pub(crate) system: String,
}

impl ErasureController {
    pub(crate) async fn reconcile(&self, set: Arc<DaemonSet>) -> Result<Option<Duration>> {
        let key = Key::of(&*set);
        let deleting = set.metadata.deletion_timestamp.is_some();
        if key.namespace == self.system && !deleting && erase::is_done(&set) {
            let uid = uid(&*set);
            self.applier.delete(Kind::DaemonSet, &key, &uid).await?;
            let nodes = set.status.as_ref().map_or(0, |status| status.number_ready);
            tracing::info!(set = %key, nodes, "erased cache directories");
        }
        Ok(None)
    }
}
