//! Replaces PersistentVolumes by the ones that their records describe. Each step can be repeated.

use crate::{
    apply::Applier,
    error::Result,
    informers::Informers,
    plan::{
        dataset::rewrite::Rewrite,
        name::{Key, uid},
        object::Kind,
    },
};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{ResourceExt as _, runtime::reflector::ObjectRef as Ref};
use serde_json::json;
use std::{sync::Arc, time::Duration};

/// The pause between two steps, in which the watch catches up.
const STEP_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct RewriteController {
    pub(crate) informers: Arc<Informers>,
    pub(crate) applier: Arc<Applier>,
}

impl RewriteController {
    pub(crate) async fn reconcile(&self, record: Arc<ConfigMap>) -> Result<Option<Duration>> {
        let volumes = &self.informers.volumes;
        let Some(Rewrite { former, next }) = Rewrite::recorded(&record, &volumes.system) else {
            return Ok(None);
        };
        let key = Key::of(&former);
        match volumes.stored.get(&Ref::new(&key.name)) {
            Some(there) if there.uid() != former.uid() => {
                // Until Kubernetes has looked at it, it would not count as bound.
                let phase = there
                    .status
                    .as_ref()
                    .and_then(|status| status.phase.as_deref());
                if phase.is_some_and(|phase| phase != "Pending") {
                    self.applier
                        .delete(Kind::ConfigMap, &Key::of(&*record), &uid(&*record))
                        .await?;
                    tracing::info!(volume = key.name, "rewrote a volume");
                    return Ok(None);
                }
            }
            there => {
                if there.is_some() {
                    // A finalizer of Kubernetes keeps a bound volume. No file is deleted with it.
                    self.applier
                        .delete(Kind::PersistentVolume, &key, &uid(&former))
                        .await?;
                    let release = json!({"metadata": {"uid": former.uid(), "finalizers": null}});
                    self.applier
                        .merge(Kind::PersistentVolume, &key, &release)
                        .await?;
                }
                self.applier.create(&next.into()).await?;
            }
        }
        Ok(Some(STEP_INTERVAL))
    }
}
