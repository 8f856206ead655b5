//! Server-side apply of what plans want. An object that is as it was applied last is not written
//! again.

use crate::{
    error::{Error, Result, has_code, is_missing},
    informers::Informers,
    metrics::Metrics,
    plan::{
        dataset::claim::VolumeAction,
        drift,
        name::{CLUSTER, DATASET, Key, MANAGED_BY, MANAGER, Names, hash},
        object::{Kind, Object},
    },
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{
    Api, Client,
    api::{DeleteParams, Patch, PatchParams, Preconditions, ValidationDirective},
    core::{DynamicObject, PartialObjectMeta},
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Annotation of kinds that are compared, with the hash of what was applied: so a field that is no
/// longer wanted is a difference, too.
const APPLIED: &str = "forebay.io/applied";

/// Applies objects.
pub(crate) struct Applier {
    client: Client,
    informers: Arc<Informers>,
    metrics: Arc<Metrics>,
    applied: Mutex<BTreeMap<(Kind, Key), Applied>>,
}

/// What was applied, and the version that the API server gave it.
#[derive(Clone, PartialEq, Eq)]
struct Applied {
    hash: String,
    version: String,
}

impl Applier {
    pub(crate) fn new(client: Client, informers: Arc<Informers>, metrics: Arc<Metrics>) -> Applier {
        Applier {
            client,
            informers,
            metrics,
            applied: Mutex::default(),
        }
    }

    /// Applies an object, unless it is unchanged. An object of somebody else with its name is left
    /// alone.
    pub(crate) async fn apply(&self, object: &Object) -> Result<()> {
        let (kind, key) = (object.kind(), object.key());
        let mut body = object.to_json();
        let hash = hash(&body.to_string());
        let compared = kind.management().compared;
        if compared {
            body["metadata"]["annotations"][APPLIED] = json!(hash);
        }
        let seen = self.informers.metadata(kind, &key);
        let id = (kind, key.clone());
        if let Some(seen) = &seen {
            let now = Applied {
                hash: hash.clone(),
                version: version(seen),
            };
            if self.applied.lock().get(&id) == Some(&now) {
                return Ok(());
            }
            // Another operator applied it, or somebody changed it.
            let there = compared.then(|| self.informers.json(kind, &key)).flatten();
            if there.is_some_and(|there| drift::contains(&there, &body)) {
                self.applied.lock().insert(id, now);
                return Ok(());
            }
        }
        let api = self.api(kind, &key);
        let what = || format!("cannot apply {kind} {key}");
        let there = match seen {
            Some(seen) => Some(seen),
            // The watch shows only objects with our labels.
            None => api
                .get_metadata_opt(&key.name)
                .await
                .map_err(Error::api(what()))?
                .map(|there: PartialObjectMeta<DynamicObject>| there.metadata),
        };
        if there.is_some_and(|there| !is_ours(&there, object.metadata())) {
            return Err(Error::NameInUse(format!("{kind} {key}")));
        }
        let params = PatchParams {
            field_validation: Some(ValidationDirective::Strict),
            ..PatchParams::apply(MANAGER).force()
        };
        self.metrics.write("apply");
        let applied = api.patch(&key.name, &params, &Patch::Apply(body)).await;
        let applied = applied.map_err(Error::api(what()))?;
        let applied = Applied {
            hash,
            version: version(&applied.metadata),
        };
        self.applied.lock().insert(id, applied);
        Ok(())
    }

    /// Forgets an object that is deleted with its owner.
    pub(crate) fn forget(&self, kind: Kind, key: &Key) {
        self.applied.lock().remove(&(kind, key.clone()));
    }

    /// Deletes the object of that uid.
    pub(crate) async fn delete(&self, kind: Kind, key: &Key, uid: &str) -> Result<()> {
        let params = DeleteParams::background().preconditions(Preconditions {
            uid: Some(uid.to_owned()),
            resource_version: None,
        });
        self.metrics.write("delete");
        match self.api(kind, key).delete(&key.name, &params).await {
            Err(error) if !is_missing(&error) && !has_code(&error, 409) => {
                Err(Error::api(format!("cannot delete {kind} {key}"))(error))
            }
            _ => {
                self.forget(kind, key);
                Ok(())
            }
        }
    }

    /// Deletes the objects of a cluster that are not among `kept`.
    pub(crate) async fn prune(
        &self,
        cluster: &Names,
        kept: &BTreeSet<(Kind, String)>,
    ) -> Result<()> {
        let pruned = Kind::ALL.iter().filter(|kind| kind.management().pruned);
        for kind in pruned.copied() {
            for meta in self.informers.owned_by(kind, cluster) {
                let name = meta.name.unwrap_or_default();
                let deleting = meta.deletion_timestamp.is_some();
                if deleting || kept.contains(&(kind, name.clone())) {
                    continue;
                }
                let key = Key::new(meta.namespace.unwrap_or_default(), name);
                let uid = meta.uid.unwrap_or_default();
                self.delete(kind, &key, &uid).await?;
            }
        }
        Ok(())
    }

    /// Deletes or releases a volume.
    pub(crate) async fn change_volume(&self, action: &VolumeAction) -> Result<()> {
        match action {
            VolumeAction::DeleteClaim(key, uid) => {
                self.delete(Kind::PersistentVolumeClaim, key, uid).await
            }
            VolumeAction::DeleteVolume(name, uid) => {
                let key = Key::new("", name);
                self.delete(Kind::PersistentVolume, &key, uid).await
            }
            VolumeAction::Release(name) => {
                let forget = json!({"spec": {"claimRef": {"uid": null, "resourceVersion": null}}});
                let key = Key::new("", name);
                self.merge(Kind::PersistentVolume, &key, &forget).await
            }
            VolumeAction::ExpandVolume(name, size) => {
                let expand = json!({"spec": {"capacity": {"storage": size}}});
                self.merge(Kind::PersistentVolume, &Key::new("", name), &expand)
                    .await
            }
            VolumeAction::ExpandClaim(key, size) => {
                self.metrics.write("patch");
                let expand = Patch::Merge(json!({"status": {"capacity": {"storage": size}}}));
                let api = self.api(Kind::PersistentVolumeClaim, key);
                let changed = api.patch_status(&key.name, &merge_params(), &expand).await;
                let what = format!("cannot expand PersistentVolumeClaim {key}");
                changed.map(drop).map_err(Error::api(what))
            }
        }
    }

    /// Changes a few fields that others own.
    pub(crate) async fn merge(&self, kind: Kind, key: &Key, change: &Value) -> Result<()> {
        self.metrics.write("patch");
        let (api, params) = (self.api(kind, key), merge_params());
        let changed = api.patch(&key.name, &params, &Patch::Merge(change)).await;
        match changed {
            Err(error) if !is_missing(&error) => {
                Err(Error::api(format!("cannot change {kind} {key}"))(error))
            }
            _ => Ok(()),
        }
    }

    fn api(&self, kind: Kind, key: &Key) -> Api<DynamicObject> {
        let resource = kind.resource();
        if key.namespace.is_empty() {
            Api::all_with(self.client.clone(), &resource)
        } else {
            Api::namespaced_with(self.client.clone(), &key.namespace, &resource)
        }
    }
}

fn merge_params() -> PatchParams {
    PatchParams {
        field_manager: Some(MANAGER.to_owned()),
        ..PatchParams::default()
    }
}

/// Differs once somebody changed the specification of an object; if the kind has no generations,
/// also once its status has changed.
fn version(meta: &ObjectMeta) -> String {
    let uid = meta.uid.as_deref().unwrap_or_default();
    match (meta.generation, &meta.resource_version) {
        (Some(generation), _) => format!("{uid} {generation}"),
        (None, version) => format!("{uid} {}", version.as_deref().unwrap_or_default()),
    }
}

/// Whether an object has the labels of the wanted one that name its owner.
fn is_ours(there: &ObjectMeta, wanted: &ObjectMeta) -> bool {
    let label = |meta: &ObjectMeta, name: &str| meta.labels.as_ref()?.get(name).cloned();
    let mut names = [MANAGED_BY, CLUSTER, DATASET].into_iter();
    names.all(|name| label(there, name) == label(wanted, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_with_other_labels_are_not_ours() {
        let meta = |labels: &[(&str, &str)]| ObjectMeta {
            labels: Some(
                labels
                    .iter()
                    .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
                    .collect(),
            ),
            ..ObjectMeta::default()
        };
        let wanted = meta(&[(MANAGED_BY, MANAGER), (CLUSTER, "u")]);
        assert!(is_ours(
            &meta(&[(MANAGED_BY, MANAGER), (CLUSTER, "u"), ("x", "y")]),
            &wanted
        ));
        assert!(!is_ours(
            &meta(&[(MANAGED_BY, MANAGER), (CLUSTER, "v")]),
            &wanted
        ));
        assert!(!is_ours(&meta(&[]), &wanted));
        assert!(!is_ours(&ObjectMeta::default(), &wanted));
    }
}
