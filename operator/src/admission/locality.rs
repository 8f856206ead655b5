//! Has the API server add preferences to pods for nodes that cache their data: by an admission
//! policy if it supports them, else by the webhook. Decided once, when the operator becomes the
//! leader.

use crate::{
    admission::{
        Admission, is_ours, patiently,
        placements::Placements,
        resource,
        webhook::{Serving, Webhook},
    },
    error::{Error, Result, is_missing},
    plan::{
        admission::{
            locality::{GROUP, NAME, VERSIONS, objects},
            webhook::{SERVICE, configuration, legacy_endpoints, server_name},
        },
        name::uid,
        reason::Reason,
    },
};
use forebay_service::Shutdown;
use k8s_openapi::api::admissionregistration::{
    v1::MutatingWebhookConfiguration,
    v1beta1::{MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding},
};
use kube::{
    Api, Client, Resource,
    api::{DeleteParams, Preconditions},
    core::DynamicObject,
};
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

/// API group of Karpenter.
const KARPENTER: &str = "karpenter.sh";
const MEANWHILE: &str = "pods do not prefer nodes that cache their data";

pub(crate) struct Locality {
    pub(crate) admission: Admission,
    pub(crate) placements: Arc<Placements>,
    /// The operator's own namespace.
    pub(crate) namespace: String,
    /// Address of the webhook, and the IP address through which the API server reaches it.
    pub(crate) webhook: SocketAddr,
    pub(crate) pod_ip: Option<IpAddr>,
    pub(crate) shutdown: Shutdown,
}

impl Locality {
    /// Retries until it is installed, or not supported.
    pub(crate) async fn install(self) {
        if patiently(MEANWHILE, || self.gives_way()).await {
            tracing::info!(
                "pods do not prefer nodes that cache their data: Karpenter adds no nodes for pods that prefer single nodes"
            );
            return;
        }
        if let Some(version) = patiently(MEANWHILE, || self.apply_policy()).await {
            tracing::info!(
                version,
                "pods prefer nodes that cache their data (by policy)"
            );
            return;
        }
        let Some(ip) = self.pod_ip else {
            let none = MutatingAdmissionPolicy::plural(&());
            tracing::info!(
                "pods do not prefer nodes that cache their data: {none} cannot be used, and --pod-ip is not set for the webhook"
            );
            return;
        };
        let metrics = Arc::clone(&self.admission.metrics);
        let webhook = Webhook::new(Arc::clone(&self.placements), metrics);
        let name = || server_name(&self.namespace);
        let serve = || webhook.serve(self.webhook, name(), &self.shutdown);
        let serving = patiently(MEANWHILE, serve).await;
        let address = SocketAddr::new(ip, serving.address.port());
        patiently(MEANWHILE, || self.register(address, &serving)).await;
        tracing::info!(%address, "pods prefer nodes that cache their data (by webhook)");
    }

    /// Removes policy and webhook if the cluster has Karpenter, which ignores pods that have such
    /// preferences. Returns whether it has.
    async fn gives_way(&self) -> Result<bool> {
        let groups = self.client().list_api_groups().await;
        let groups = groups.map_err(Error::api("cannot list the API groups"))?;
        if !groups.groups.iter().any(|group| group.name == KARPENTER) {
            return Ok(false);
        }
        if let Some(version) = version(self.client()).await? {
            self.remove::<MutatingAdmissionPolicy>(version).await?;
        }
        self.remove::<MutatingWebhookConfiguration>("v1").await?;
        Ok(true)
    }

    /// Applies the policy. Returns its version in the API, or none if the API server does not
    /// support or allow it.
    async fn apply_policy(&self) -> Result<Option<&'static str>> {
        let Some(version) = version(self.client()).await? else {
            return Ok(None);
        };
        let (policy, binding) = objects(&self.admission.driver().await?);
        let applied = async {
            self.admission.apply_in(version, &policy).await?;
            self.admission.apply_in(version, &binding).await
        };
        match applied.await {
            // Its author must be allowed to read the ConfigMaps of all namespaces.
            Err(error) if error.reason() == Reason::Forbidden => {
                tracing::info!(%error, "the policy is not allowed: using the webhook");
                self.remove::<MutatingAdmissionPolicyBinding>(version)
                    .await?;
                self.remove::<MutatingAdmissionPolicy>(version).await?;
                return Ok(None);
            }
            applied => applied?,
        }
        // Not needed since the API server was upgraded.
        self.remove::<MutatingWebhookConfiguration>("v1").await?;
        Ok(Some(version))
    }

    /// Registers the webhook at the API server.
    async fn register(&self, address: SocketAddr, serving: &Serving) -> Result<()> {
        let slice = self
            .admission
            .route(&self.namespace, SERVICE, address)
            .await?;
        match self.admission.apply(&legacy_endpoints(slice)).await {
            // An administrator keeps them.
            Err(Error::NameInUse(_)) => {}
            applied => applied?,
        }
        let driver = self.admission.driver().await?;
        let configuration = configuration(&self.namespace, &serving.ca, &driver);
        self.admission.apply(&configuration).await
    }

    /// Deletes our object of a kind, if it exists.
    async fn remove<K: Resource<DynamicType = ()>>(&self, version: &str) -> Result<()> {
        let resource = resource::<K>(version);
        let api: Api<DynamicObject> = Api::all_with(self.client().clone(), &resource);
        let what = || format!("cannot delete {} {NAME}", K::kind(&()));
        let there = api.get_metadata_opt(NAME).await;
        let there = there.map_err(Error::api(what()))?;
        let Some(there) = there.filter(|there| is_ours(&there.metadata)) else {
            return Ok(());
        };
        let params = DeleteParams::default().preconditions(Preconditions {
            uid: Some(uid(&there)),
            resource_version: None,
        });
        self.admission.metrics.write("delete");
        match api.delete(NAME, &params).await {
            Err(error) if !is_missing(&error) => Err(Error::api(what())(error)),
            _ => Ok(()),
        }
    }

    fn client(&self) -> &Client {
        &self.admission.client
    }
}

async fn version(client: &Client) -> Result<Option<&'static str>> {
    let needed = [
        MutatingAdmissionPolicy::plural(&()),
        MutatingAdmissionPolicyBinding::plural(&()),
    ];
    for version in VERSIONS {
        let group = format!("{GROUP}/{version}");
        match client.list_api_group_resources(&group).await {
            Ok(list)
                if needed
                    .iter()
                    .all(|name| list.resources.iter().any(|r| r.name == *name)) =>
            {
                return Ok(Some(version));
            }
            Err(error) if !is_missing(&error) => {
                return Err(Error::api(format!("cannot ask for {group}"))(error));
            }
            _ => {}
        }
    }
    Ok(None)
}
