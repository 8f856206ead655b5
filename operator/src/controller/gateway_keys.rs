//! Writes and deletes the Secrets with the keys of a cluster's gateway.

use crate::{
    error::{Error, Result, has_code, is_missing},
    metrics::Metrics,
    plan::{
        gateway::keys::Action,
        name::{Key, MANAGER, Names},
    },
};
use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, Client,
    api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions},
};
use serde_json::json;

pub(super) struct KeyWriter<'a> {
    pub(super) client: &'a Client,
    pub(super) metrics: &'a Metrics,
    pub(super) names: &'a Names,
}

impl KeyWriter<'_> {
    /// Tries all actions, because one namespace must not keep the others from their keys. Returns the failures.
    pub(super) async fn carry_out(&self, actions: &[Action]) -> Vec<Error> {
        let mut errors = Vec::new();
        for action in actions {
            let error = self.act(action).await.err();
            errors.extend(error.filter(|error| !error.is_namespace_ending()));
        }
        errors
    }

    async fn act(&self, action: &Action) -> Result<()> {
        let api = |key: &Key| Api::<Secret>::namespaced(self.client.clone(), &key.namespace);
        let field_manager = Some(MANAGER.to_owned());
        let (verb, key, outcome) = match action {
            Action::Create(slot, settings) => {
                let secret = slot.secret(self.names, settings, &forebay_seal::generate()?);
                let params = PostParams {
                    field_manager,
                    ..PostParams::default()
                };
                let created = api(&slot.secret).create(&params, &secret).await;
                ("create", &slot.secret, created.map(drop))
            }
            Action::Update(key, seen, settings) => {
                let change =
                    json!({"metadata": {"resourceVersion": seen.version}, "data": settings});
                let params = PatchParams {
                    field_manager,
                    ..PatchParams::default()
                };
                let change = Patch::Merge(change);
                let patched = api(key).patch(&key.name, &params, &change).await;
                ("patch", key, patched.map(drop))
            }
            Action::Delete(key, seen) => {
                let params = DeleteParams::default().preconditions(Preconditions {
                    uid: Some(seen.uid.clone()),
                    resource_version: seen.version.clone(),
                });
                let deleted = api(key).delete(&key.name, &params).await;
                ("delete", key, deleted.map(drop))
            }
        };
        self.metrics.write(verb);
        match outcome {
            // After a conflict, the watch reports the Secret as it is, and the next plan decides.
            Err(error) if !has_code(&error, 409) && !is_missing(&error) => {
                Err(Error::api(format!("cannot {verb} Secret {key}"))(error))
            }
            _ => Ok(()),
        }
    }
}
