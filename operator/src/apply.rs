//! Server-side apply of what plans want. An object that is as it was applied last is not written
//! again.

use crate::{
    error::{Error, Result, has_code, is_missing},
    informers::Informers,
    metrics::Metrics,
    plan::{
        adoption::{Standing, standing},
        dataset::claim::VolumeAction,
        drift,
        name::{Key, MANAGER, Names, hash},
        object::{Kind, Object},
    },
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{
    Api, Client, Resource,
    api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions, ValidationDirective},
    core::{ApiResource, DynamicObject, PartialObjectMeta},
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

const RESTORED_GRACE_SECONDS: u32 = 10;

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
        let kind = object.kind();
        let key = object.key();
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
        match there
            .as_ref()
            .map(|there| (there, standing(there, object.metadata())))
        {
            None | Some((_, Standing::Ours)) => {}
            Some((_, Standing::Foreign)) => return Err(Error::NameInUse(format!("{kind} {key}"))),
            // Its spec cannot change, and pods may use it.
            Some((_, Standing::Leftover)) if kind == Kind::PersistentVolumeClaim => {}
            Some((there, Standing::Leftover)) => {
                // Applying would keep the fields that we do not set, and cannot change a selector. A StatefulSet must not
                // take the disks of its masters with it.
                let is_set = kind == Kind::StatefulSet;
                let params = if is_set {
                    DeleteParams::orphan()
                } else {
                    DeleteParams::background()
                };
                tracing::info!(%kind, object = %key, "replacing an object of a former owner");
                self.delete_with(
                    &kind.resource(),
                    &key,
                    there.uid.as_deref().unwrap_or_default(),
                    params,
                )
                .await?;
                if is_set {
                    // Its deletion takes a moment, and requeues the cluster.
                    return Ok(());
                }
            }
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
        self.delete_with(&kind.resource(), key, uid, DeleteParams::background())
            .await?;
        self.forget(kind, key);
        Ok(())
    }

    /// Deletes a restored object of that uid, of a kind that the operator does not apply. A pod that is just starting can miss
    /// its SIGTERM, and a worker would then stay for a month.
    pub(crate) async fn delete_restored<K: Resource<DynamicType = ()>>(
        &self,
        key: &Key,
        uid: &str,
    ) -> Result<()> {
        self.delete_with(
            &ApiResource::erase::<K>(&()),
            key,
            uid,
            DeleteParams::background().grace_period(RESTORED_GRACE_SECONDS),
        )
        .await
    }

    async fn delete_with(
        &self,
        resource: &ApiResource,
        key: &Key,
        uid: &str,
        params: DeleteParams,
    ) -> Result<()> {
        let params = params.preconditions(Preconditions {
            uid: Some(uid.to_owned()),
            resource_version: None,
        });
        self.metrics.write("delete");
        match self.api_of(resource, key).delete(&key.name, &params).await {
            Err(error) if !is_missing(&error) && !has_code(&error, 409) => {
                Err(Error::api(format!("cannot delete {} {key}", resource.kind))(error))
            }
            _ => Ok(()),
        }
    }

    /// Creates an object, unless one of its name exists.
    pub(crate) async fn create(&self, object: &Object) -> Result<()> {
        let kind = object.kind();
        let key = object.key();
        let body = serde_json::from_value(object.to_json()).expect("it is an object of the API");
        let params = PostParams {
            field_manager: Some(MANAGER.to_owned()),
            ..PostParams::default()
        };
        self.metrics.write("create");
        match self.api(kind, &key).create(&params, &body).await {
            Err(error) if !has_code(&error, 409) => {
                Err(Error::api(format!("cannot create {kind} {key}"))(error))
            }
            _ => Ok(()),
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

    /// Changes a volume or a claim other than by applying it.
    pub(crate) async fn change_volume(&self, action: &VolumeAction) -> Result<()> {
        match action {
            VolumeAction::Rewrite(rewrite) if rewrite.replaces() => {
                self.create(&rewrite.record(&self.informers.volumes.system).into())
                    .await
            }
            VolumeAction::Rewrite(rewrite) => {
                let mut change = json!(rewrite.next);
                change["metadata"]["resourceVersion"] =
                    json!(rewrite.former.metadata.resource_version);
                self.merge(Kind::PersistentVolume, &Key::of(&rewrite.former), &change)
                    .await
            }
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
            VolumeAction::Annotate(name, key, text) => {
                let mark = json!({"metadata": {"annotations": {*key: text}}});
                self.merge(Kind::PersistentVolume, &Key::new("", name), &mark)
                    .await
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
        let api = self.api(kind, key);
        let params = merge_params();
        let changed = api.patch(&key.name, &params, &Patch::Merge(change)).await;
        match changed {
            Err(error) if !is_missing(&error) => {
                Err(Error::api(format!("cannot change {kind} {key}"))(error))
            }
            _ => Ok(()),
        }
    }

    fn api(&self, kind: Kind, key: &Key) -> Api<DynamicObject> {
        self.api_of(&kind.resource(), key)
    }

    fn api_of(&self, resource: &ApiResource, key: &Key) -> Api<DynamicObject> {
        if key.namespace.is_empty() {
            Api::all_with(self.client.clone(), resource)
        } else {
            Api::namespaced_with(self.client.clone(), &key.namespace, resource)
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
