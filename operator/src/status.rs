//! Writes status and finalizers of CacheClusters, Datasets and WarmupPolicies.

use crate::{
    error::{Error, Result, is_missing},
    metrics::Metrics,
    plan::name::{FINALIZER, Key, MANAGER, uid},
};
use forebay_crds::CacheCluster;
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{Patch, PatchParams},
    core::NamespaceResourceScope,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::{fmt::Debug, sync::Arc};

#[derive(Clone)]
pub(crate) struct StatusWriter {
    pub(crate) client: Client,
    pub(crate) metrics: Arc<Metrics>,
}

impl StatusWriter {
    /// Adds or removes our finalizer, if necessary.
    pub(crate) async fn set_finalizer<K>(&self, object: &K, wanted: bool) -> Result<()>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + Debug + DeserializeOwned,
    {
        let has = object.finalizers().iter().any(|f| f == FINALIZER);
        if has == wanted {
            return Ok(());
        }
        let finalizers: &[&str] = if wanted { &[FINALIZER] } else { &[] };
        // The uid: the object may have been replaced by another one of the same name.
        let metadata = json!({"finalizers": finalizers, "uid": uid(object)});
        self.patch(object, "finalizer", metadata, None).await
    }

    /// Turns a deletion in the foreground into one that waits for our finalizer. The garbage collector would go on deleting the
    /// parts that the operator creates again. An admission policy refuses most such deletions.
    pub(crate) async fn end_foreground_deletion(&self, cluster: &CacheCluster) -> Result<()> {
        let mut finalizers = cluster.finalizers().to_vec();
        finalizers.retain(|name| name != "foregroundDeletion");
        if finalizers.len() == cluster.finalizers().len() {
            return Ok(());
        }
        let key = Key::of(cluster);
        let change = json!({"metadata": {"resourceVersion": cluster.resource_version(), "finalizers": finalizers}});
        let api: Api<CacheCluster> = Api::namespaced(self.client.clone(), &key.namespace);
        self.metrics.write("finalizer");
        let changed = api
            .patch(&key.name, &PatchParams::default(), &Patch::Merge(change))
            .await;
        changed.map(drop).map_err(Error::api(format!(
            "cannot keep the parts of CacheCluster {key}"
        )))
    }

    /// Writes a status, if it differs from the one before.
    pub(crate) async fn write<K, S: Serialize>(
        &self,
        object: &K,
        before: Option<&S>,
        status: &S,
    ) -> Result<()>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + Debug + DeserializeOwned,
    {
        let value = |status| serde_json::to_value(status).unwrap_or_default();
        let status = value(status);
        if before.map(value).as_ref() == Some(&status) {
            return Ok(());
        }
        let metadata = json!({"uid": uid(object)});
        self.patch(object, "status", metadata, Some(status)).await
    }

    async fn patch<K>(
        &self,
        object: &K,
        what: &'static str,
        mut metadata: Value,
        status: Option<Value>,
    ) -> Result<()>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + Debug + DeserializeOwned,
    {
        let key = Key::of(object);
        metadata["name"] = json!(key.name);
        metadata["namespace"] = json!(key.namespace);
        let mut body = json!({
            "apiVersion": K::api_version(&()),
            "kind": K::kind(&()),
            "metadata": metadata,
        });
        let api: Api<K> = Api::namespaced(self.client.clone(), &key.namespace);
        let params = PatchParams::apply(MANAGER).force();
        self.metrics.write(what);
        let written = match status {
            Some(status) => {
                body["status"] = status;
                api.patch_status(&key.name, &params, &Patch::Apply(&body))
                    .await
            }
            None => api.patch(&key.name, &params, &Patch::Apply(&body)).await,
        };
        match written {
            // It was deleted or replaced meanwhile.
            Err(error) if is_missing(&error) || crate::error::has_code(&error, 409) => Ok(()),
            Err(error) => {
                let kind = K::kind(&());
                Err(Error::api(format!(
                    "cannot write the {what} of {kind} {key}"
                ))(error))
            }
            Ok(_) => Ok(()),
        }
    }
}
