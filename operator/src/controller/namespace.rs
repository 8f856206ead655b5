//! Ends the wait of a deleted namespace for its workers.
//!
//! Kubernetes looks at such a namespace again after half the longest grace period of its pods, and workers have a month. So
//! it would only notice their end at its periodic resync, after up to five minutes. Any change of the namespace ends that wait.

use crate::{
    clock,
    error::{Error, Result},
    informers::Informers,
    plan::cluster::worker::WORKER,
};
use futures::{StreamExt as _, channel::mpsc};
use k8s_openapi::{
    api::core::v1::{Namespace, NamespaceCondition},
    apimachinery::pkg::apis::meta::v1::Time,
};
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde_json::json;
use std::sync::Arc;

/// `ending` names the namespace of each worker pod that is being deleted, or was.
pub(crate) async fn run(
    client: Client,
    informers: Arc<Informers>,
    mut ending: mpsc::UnboundedReceiver<String>,
) {
    let namespaces = Api::all(client);
    while let Some(name) = ending.next().await {
        let remains = informers.pods.find(|pod| {
            pod.component() == WORKER && pod.metadata.namespace.as_ref() == Some(&name)
        });
        if remains.is_none()
            && let Err(error) = report(&namespaces, &name).await
        {
            tracing::debug!(%error, "a deleted namespace may take some minutes longer");
        }
    }
}

async fn report(namespaces: &Api<Namespace>, name: &str) -> Result<()> {
    let failed = || {
        Error::api(format!(
            "cannot report the end of the workers of namespace {name}"
        ))
    };
    if namespaces
        .get_status(name)
        .await
        .map_err(failed())?
        .metadata
        .deletion_timestamp
        .is_none()
    {
        return Ok(());
    }
    let condition = NamespaceCondition {
        type_: "ForebayWorkersStopped".to_owned(),
        status: "True".to_owned(),
        last_transition_time: Some(Time(clock::now())),
        ..NamespaceCondition::default()
    };
    let change = Patch::Strategic(json!({"status": {"conditions": [condition]}}));
    namespaces
        .patch_status(name, &PatchParams::default(), &change)
        .await
        .map_err(failed())?;
    Ok(())
}
