//! Reconciles PersistentVolumeClaims that users created from Datasets.

use crate::{
    admission::placements::Placements,
    apply::Applier,
    error::Result,
    event::Events,
    informers::Informers,
    masters::{
        calls::{JOB_INTERVAL, run_volume_job},
        monitor::MasterMonitor,
    },
    plan::{
        dataset::{
            clone::{self, Source},
            placement,
            rewrite::name_each_other,
            user_claim::{self, Note, Observed},
            volume,
        },
        name::{Key, cluster_of, uid},
        object::Kind,
    },
};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{ResourceExt, runtime::reflector::ObjectRef as Ref};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// How often a claim looks for its StorageClass, which may have been seen later, or be replaced.
const CLASS_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct UserClaimController {
    pub(crate) informers: Arc<Informers>,
    pub(crate) applier: Arc<Applier>,
    pub(crate) events: Events,
    pub(crate) monitor: Arc<MasterMonitor>,
    pub(crate) placements: Arc<Placements>,
    /// The last event, by the uid of the claim.
    pub(crate) emitted: Mutex<BTreeMap<String, Note>>,
}

impl UserClaimController {
    pub(crate) async fn reconcile(
        &self,
        claim: Arc<PersistentVolumeClaim>,
    ) -> Result<Option<Duration>> {
        let informers = &self.informers;
        let id = uid(&*claim);
        let class = informers.class_of(&claim);
        let named = claim
            .spec
            .as_ref()
            .and_then(|spec| spec.volume_name.clone());
        let volume = informers
            .volumes
            .get(&named.unwrap_or_else(|| volume::name(&id)));
        let exists = |key: &Key| {
            informers
                .datasets
                .get(&Ref::new(&key.name).within(&key.namespace))
                .is_some()
        };
        let bound = volume
            .as_deref()
            .filter(|volume| name_each_other(volume, &claim));
        let of =
            bound.and_then(|volume| user_claim::provisioned_in(volume, class.as_deref(), exists));
        let Some(of) = of.or_else(|| user_claim::dataset_of(&claim, class.as_deref())) else {
            let waits = user_claim::waits(&claim);
            let wrong = class.filter(|_| waits);
            let note = wrong.and_then(|class| user_claim::wrong_class(&class));
            if let Some(note) = self.new_note(id, note) {
                self.tell(&claim, &note).await;
            }
            return Ok(waits.then_some(CLASS_INTERVAL));
        };
        let dataset = informers
            .datasets
            .get(&Ref::new(&of.name).within(&of.namespace));
        let cluster = dataset.as_ref().and_then(|dataset| {
            let key = cluster_of(dataset);
            informers
                .clusters
                .get(&Ref::new(&key.name).within(&key.namespace))
        });
        let unprovisioned = dataset.as_deref().filter(|_| volume.is_none());
        let user_volumes = unprovisioned.map(|dataset| informers.user_volumes(&uid(dataset)));
        let observed = Observed {
            user_volumes: user_volumes.as_deref().unwrap_or_default(),
            source: self.source(&claim),
            claim: &claim,
            class: class.as_deref(),
            dataset: dataset.as_deref(),
            cluster: cluster.as_deref(),
            volume: volume.as_deref(),
        };
        let mut plan = user_claim::plan(&observed, &of);
        // Its StorageClass may be replaced.
        let mut again =
            (plan.note.is_some() && user_claim::waits(&claim)).then_some(CLASS_INTERVAL);
        let masters = cluster.and_then(|cluster| self.monitor.get(&uid(&*cluster)));
        if let Some((masters, volume)) = masters.as_ref().zip(bound) {
            plan.note = plan
                .note
                .or_else(|| user_claim::problem(volume, &masters.view().problems));
        }
        if let Some(job) = plan.job.take() {
            let done = match masters {
                Some(masters) => run_volume_job(&masters, job).await,
                None => Ok(false),
            };
            again = Some(if done.is_ok() {
                JOB_INTERVAL
            } else {
                CLASS_INTERVAL
            });
            match done {
                Ok(true) => {}
                Ok(false) => plan.apply = None,
                Err(error) => plan = plan.after_failure(error),
            }
        }
        if let Some(volume) = plan.apply {
            self.applier.apply(&volume.into()).await?;
        }
        if let Some(act) = &plan.act {
            self.applier.change_volume(act).await?;
        }
        if claim.metadata.deletion_timestamp.is_some() {
            self.emitted.lock().remove(&id);
            let key = Key::of(&*claim);
            self.applier.forget(Kind::ConfigMap, &placement::key(&key));
            self.placements.forget_claim(&key);
        } else if let Some(note) = self.new_note(id, plan.note) {
            self.tell(&claim, &note).await;
        }
        Ok(again)
    }

    fn source(&self, claim: &PersistentVolumeClaim) -> Option<Source> {
        let informers = &self.informers;
        if let Some(key) = user_claim::named_by(claim) {
            return informers
                .datasets
                .get(&Ref::new(&key.name).within(&key.namespace))
                .map(Source::Dataset);
        }
        let key = clone::source_claim(claim)?;
        let source = informers
            .claims
            .get(&Ref::new(&key.name).within(&key.namespace))?;
        let volume = informers
            .volumes
            .get(source.spec.as_ref()?.volume_name.as_ref()?)?;
        Some(Source::Claim(source, volume))
    }

    async fn tell(&self, claim: &PersistentVolumeClaim, note: &Note) {
        let Note {
            warning,
            reason,
            message,
        } = note;
        self.events.emit(claim, !warning, *reason, message).await;
    }

    /// The note, if its event was not emitted already.
    fn new_note(&self, id: String, note: Option<Note>) -> Option<Note> {
        let mut emitted = self.emitted.lock();
        let Some(note) = note else {
            emitted.remove(&id);
            return None;
        };
        if !emitted.contains_key(&id) {
            // The deletion of some may have been missed.
            let there = self.informers.claims.state();
            let there: BTreeSet<_> = there.iter().filter_map(|claim| claim.uid()).collect();
            emitted.retain(|id, _| there.contains(id));
        }
        let before = emitted.insert(id, note.clone());
        (before.as_ref() != Some(&note)).then_some(note)
    }
}
