//! Our PersistentVolumes. One that is being replaced by a [`Rewrite`] is shown as it was before, until that is complete.

use super::{
    Informers, reference,
    reflector::{Listener, Reflector, without_managed_fields},
};
use crate::{
    controller::Queue,
    plan::{
        dataset::{
            UserVolume,
            rewrite::{REWRITE, Rewrite},
            volume,
        },
        name::{COMPONENT, DATASET, Key, MANAGED_BY, MANAGER, Names, label, labelled_dataset},
    },
};
use forebay_crds::Dataset;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolume, PersistentVolumeClaim};
use kube::{
    Client,
    runtime::{
        reflector::{ObjectRef as Ref, Store},
        watcher,
    },
};
use std::sync::Arc;

pub(crate) struct Volumes {
    /// As the API server has them.
    pub(crate) stored: Store<PersistentVolume>,
    /// The records of rewrites.
    pub(crate) rewrites: Store<ConfigMap>,
    /// The operator's namespace.
    pub(crate) system: String,
}

impl Volumes {
    pub(super) fn watch(
        client: &Client,
        reflector: &Reflector<'_>,
        system: &str,
        queue: Queue<ConfigMap>,
        changed: impl Listener<PersistentVolume> + Clone,
    ) -> Volumes {
        let ours = format!("{MANAGED_BY}={MANAGER}");
        let labelled = |labels: &str| watcher::Config::default().labels(labels);
        let namespace = system.to_owned();
        let notify = changed.clone();
        let recorded = move |record: &ConfigMap| {
            if let Some(rewrite) = Rewrite::recorded(record, &namespace) {
                queue.push(&Key::of(record));
                notify(&rewrite.next);
            }
        };
        let records = labelled(&format!("{ours},{COMPONENT}={REWRITE}"));
        Volumes {
            stored: reflector.objects(
                client.clone(),
                labelled(&ours),
                without_managed_fields,
                changed,
            ),
            rewrites: reflector.objects(client.clone(), records, without_managed_fields, recorded),
            system: system.to_owned(),
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<Arc<PersistentVolume>> {
        let stored = self.stored.get(&Ref::new(name));
        let record = self.rewrites.get(&Ref::new(name).within(&self.system));
        record.and_then(|record| self.former(&record)).or(stored)
    }

    pub(crate) fn matching(
        &self,
        wanted: impl Fn(&PersistentVolume) -> bool,
    ) -> Vec<Arc<PersistentVolume>> {
        // In this order: a record is older than the deletion of its volume, and outlives the gap.
        let mut found = self.stored.state_filter(&wanted);
        for former in self
            .rewrites
            .state()
            .iter()
            .filter_map(|record| self.former(record))
        {
            found.retain(|volume| volume.metadata.name != former.metadata.name);
            found.extend(Some(former).filter(|volume| wanted(volume)));
        }
        found
    }

    fn former(&self, record: &ConfigMap) -> Option<Arc<PersistentVolume>> {
        Some(Arc::new(Rewrite::recorded(record, &self.system)?.former))
    }
}

impl Informers {
    /// The Dataset for which a volume was created or adopted.
    pub(crate) fn dataset_of(&self, volume: &PersistentVolume) -> Option<Arc<Dataset>> {
        let dataset = self
            .datasets
            .get(&reference(&labelled_dataset(&volume.metadata)?))?;
        (dataset.metadata.uid.as_deref() == label(&volume.metadata, DATASET)).then_some(dataset)
    }

    /// The volumes that a cluster serves. Restored ones are not among them until they are adopted.
    pub(crate) fn volumes_of(&self, cluster: &Names) -> Vec<Arc<PersistentVolume>> {
        let is_unreadable = |key: Key| self.unreadable.get::<Dataset>(&key).is_some();
        let mut volumes = self.volumes.matching(|volume| {
            volume::cluster(volume) == Some(&cluster.uid)
                && (volume::is_own(volume) || volume::is_of_user(volume))
        });
        volumes.retain(|volume| {
            self.dataset_of(volume).is_some()
                || labelled_dataset(&volume.metadata).is_some_and(is_unreadable)
        });
        volumes
    }

    /// The volume of the claim with the name of the Dataset with that uid.
    pub(crate) fn own_volume(&self, dataset: &str) -> Option<Arc<PersistentVolume>> {
        let is_adopted = |volume: &PersistentVolume| {
            volume::owner(volume) == Some(dataset) && volume::is_own(volume)
        };
        self.volumes
            .get(&volume::name(dataset))
            .or_else(|| self.volumes.matching(is_adopted).pop())
    }

    /// The volumes of claims that users created from the Dataset with that uid.
    pub(crate) fn user_volumes(&self, dataset: &str) -> Vec<UserVolume> {
        let of = |volume: &PersistentVolume| {
            label(&volume.metadata, DATASET) == Some(dataset) && volume::is_of_user(volume)
        };
        let user_volumes = self.volumes.matching(of).into_iter().map(|volume| {
            let claim = volume::holder(&volume).filter(|key| {
                let claim = self.claims.get(&reference(key));
                claim.is_some_and(|claim| claim.metadata.uid.as_deref() == volume::owner(&volume))
                    || self.unreadable.get::<PersistentVolumeClaim>(key).is_some()
            });
            UserVolume { volume, claim }
        });
        user_volumes.collect()
    }

    /// Whether a pod that has a node, and has not ended, uses a claim.
    pub(crate) fn is_used(&self, claim: &Key) -> bool {
        self.claim_users
            .find(|pod| pod.claims().any(|it| it == *claim))
            .is_some()
    }
}
