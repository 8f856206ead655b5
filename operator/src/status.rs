//! Writes status and finalizers of CacheClusters, Datasets and WarmupPolicies.

use crate::{
    error::{Error, Result, is_missing},
    metrics::Metrics,
    plan::name::{FINALIZER, Key, MANAGER, uid},
};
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
        if !wanted {
            return self.remove_finalizer(object, FINALIZER).await;
        }
        if object.finalizers().iter().any(|name| name == FINALIZER) {
            return Ok(());
        }
        // The uid: the object may have been replaced by another one of the same name.
        let metadata = json!({"finalizers": [FINALIZER], "uid": uid(object)});
        self.patch(object, "finalizer", metadata, None).await
    }

    /// Removes a finalizer, whoever has written it. Applying would leave ours on a restored object.
    pub(crate) async fn remove_finalizer<K>(&self, object: &K, finalizer: &str) -> Result<()>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + Debug + DeserializeOwned,
    {
        if !object.finalizers().iter().any(|name| name == finalizer) {
            return Ok(());
        }
        let key = Key::of(object);
        let api: Api<K> = Api::namespaced(self.client.clone(), &key.namespace);
        let removed = async {
            // The watch may not have the status that was just written.
            let mut present = api.get_metadata(&key.name).await?;
            if present.uid() != object.uid() {
                return Ok(());
            }
            present.finalizers_mut().retain(|name| name != finalizer);
            let change = json!({"metadata": {"resourceVersion": present.resource_version(), "finalizers": present.finalizers()}});
            self.metrics.write("finalizer");
            api.patch_metadata(&key.name, &PatchParams::default(), &Patch::Merge(change))
                .await
                .map(drop)
        };
        match removed.await {
            Err(error) if is_missing(&error) => Ok(()),
            removed => removed.map_err(Error::api(format!(
                "cannot remove the finalizer {finalizer} of {} {key}",
                K::kind(&())
            ))),
        }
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
