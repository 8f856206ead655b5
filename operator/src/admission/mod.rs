//! Objects of the admission API. The operator applies them itself, since they depend on its
//! settings and on the version of the API server.

pub(crate) mod locality;
pub(crate) mod placements;
pub(crate) mod webhook;

use crate::{
    error::{Error, Result},
    metrics::Metrics,
    plan::{
        admission::{host_path::HostPaths, webhook::endpoints},
        name::{DRIVER, MANAGED_BY, MANAGER, uid},
    },
};
use forebay_concurrency::Backoff;
use k8s_openapi::api::{core::v1::Service, discovery::v1::EndpointSlice, storage::v1::CSIDriver};
use kube::{
    Api, Client, Resource, ResourceExt,
    api::{Patch, PatchParams, ValidationDirective},
    core::{ApiResource, DynamicObject, ObjectMeta},
};
use serde::Serialize;
use serde_json::json;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::sleep;

const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(5));

#[derive(Clone)]
pub(crate) struct Admission {
    pub(crate) client: Client,
    pub(crate) metrics: Arc<Metrics>,
}

impl Admission {
    /// Has the API server refuse CacheClusters whose tiers use other directories of nodes. Returns
    /// when it does.
    pub(crate) async fn restrict(self, allowed: HostPaths) {
        let restrict = || async {
            let (policy, binding) = allowed.objects(&self.driver().await?);
            self.apply(&policy).await?;
            self.apply(&binding).await
        };
        patiently(
            "the API server does not check host paths of CacheClusters",
            restrict,
        )
        .await;
    }

    /// Applies an object, unless somebody else has one of its name.
    pub(crate) async fn apply<K>(&self, object: &K) -> Result<()>
    where
        K: Resource<DynamicType = ()> + Serialize,
    {
        self.apply_in(&K::version(&()), object).await
    }

    /// Applies an object in another version of its API group, in which it has the same fields.
    pub(crate) async fn apply_in<K>(&self, version: &str, object: &K) -> Result<()>
    where
        K: Resource<DynamicType = ()> + Serialize,
    {
        let resource = resource::<K>(version);
        let api: Api<DynamicObject> = match object.namespace() {
            Some(namespace) => Api::namespaced_with(self.client.clone(), &namespace, &resource),
            None => Api::all_with(self.client.clone(), &resource),
        };
        let (kind, name) = (K::kind(&()), object.name_any());
        let what = || format!("cannot apply {kind} {name}");
        let there = api.get_metadata_opt(&name).await;
        let there = there.map_err(Error::api(what()))?;
        if there.is_some_and(|there| !is_ours(&there.metadata)) {
            return Err(Error::NameInUse(format!("{kind} {name}")));
        }
        let params = PatchParams {
            field_validation: Some(ValidationDirective::Strict),
            ..PatchParams::apply(MANAGER).force()
        };
        let mut body = serde_json::to_value(object).expect("objects of the API are JSON");
        body["apiVersion"] = json!(resource.api_version);
        self.metrics.write("apply");
        let applied = api.patch(&name, &params, &Patch::Apply(body)).await;
        applied.map(drop).map_err(Error::api(what()))
    }

    /// Leads a Service without a selector to this replica.
    pub(crate) async fn route(
        &self,
        namespace: &str,
        name: &str,
        address: SocketAddr,
    ) -> Result<EndpointSlice> {
        let services: Api<Service> = Api::namespaced(self.client.clone(), namespace);
        let service = services.get_metadata(name).await;
        let service = service.map_err(Error::api(format!("cannot read Service {name}")))?;
        let slice = endpoints(namespace, name, &uid(&service), address);
        self.apply(&slice).await?;
        Ok(slice)
    }

    /// The uid of the CSIDriver, which owns what is applied here.
    pub(crate) async fn driver(&self) -> Result<String> {
        let drivers: Api<CSIDriver> = Api::all(self.client.clone());
        let driver = drivers.get_metadata(DRIVER).await;
        let driver = driver.map_err(Error::api(format!("cannot read CSIDriver {DRIVER}")))?;
        Ok(uid(&driver))
    }
}

/// A kind in a version of its API group.
pub(crate) fn resource<K: Resource<DynamicType = ()>>(version: &str) -> ApiResource {
    let group = K::group(&());
    ApiResource {
        version: version.to_owned(),
        api_version: if group.is_empty() {
            version.to_owned()
        } else {
            format!("{group}/{version}")
        },
        ..ApiResource::erase::<K>(&())
    }
}

/// Retries until success; `meanwhile` is logged with each failure.
pub(crate) async fn patiently<T, F: Future<Output = Result<T>>>(
    meanwhile: &str,
    attempt: impl Fn() -> F,
) -> T {
    let mut failures = 0;
    loop {
        match attempt().await {
            Ok(done) => return done,
            Err(error) => tracing::warn!(%error, "{meanwhile}; trying again"),
        }
        failures += 1;
        sleep(BACKOFF.after(failures)).await;
    }
}

/// Whether the operator created an object.
pub(crate) fn is_ours(there: &ObjectMeta) -> bool {
    let labels = there.labels.as_ref();
    labels.is_some_and(|labels| labels.get(MANAGED_BY).is_some_and(|by| by == MANAGER))
}
