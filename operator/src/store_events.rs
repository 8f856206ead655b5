//! Receives what under stores post about their changes, and passes it to the masters of the Dataset.
//!
//! Only the leading replica serves, because only it watches Datasets and their Secrets.

use crate::{
    admission::{Admission, patiently},
    https::{self, Handler},
    informers::{Informers, secrets::Secrets},
    masters::monitor::MasterMonitor,
    plan::{
        dataset::{
            Secret,
            events::{SERVICE, mount_of_url, token, webhook_secret},
        },
        name::{Key, cluster_of, dataset_of, uid},
    },
};
use bytes::Bytes;
use forebay_ca::Authority;
use forebay_client::Error as CallError;
use forebay_crds::Dataset;
use forebay_proto::v1::ChangedRequest;
use forebay_service::{Shutdown, webhook::Receiver};
use forebay_types::Code;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use kube::runtime::reflector::ObjectRef;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

const MEANWHILE: &str = "events of under stores are not received";

/// Where and as whom the webhook is served.
pub(crate) struct EventServer {
    pub(crate) admission: Admission,
    pub(crate) authority: Arc<Authority>,
    /// The operator's own namespace.
    pub(crate) namespace: String,
    pub(crate) listen: SocketAddr,
    pub(crate) pod_ip: IpAddr,
}

impl EventServer {
    /// Returns once it serves.
    pub(crate) async fn run(self, handler: Arc<EventHandler>, shutdown: Shutdown) {
        let tls = https::certified(self.authority, SERVICE, &self.namespace, &shutdown).await;
        let serve = || https::serve(self.listen, tls.clone(), Arc::clone(&handler), &shutdown);
        let address = SocketAddr::new(self.pod_ip, patiently(MEANWHILE, serve).await.port());
        let route = || self.admission.route(&self.namespace, SERVICE, address);
        patiently(MEANWHILE, route).await;
        tracing::info!(%address, "receiving events of under stores");
    }
}

pub(crate) struct EventHandler {
    pub(crate) informers: Arc<Informers>,
    pub(crate) secrets: Secrets,
    pub(crate) monitor: Arc<MasterMonitor>,
    pub(crate) receiver: Receiver,
}

impl Handler for EventHandler {
    async fn respond(&self, request: Request<Incoming>) -> Response<String> {
        let mount = mount_of_url(request.uri().path());
        let (dataset, secret) = self.webhook(&mount).unzip();
        if matches!(secret, Some(Secret::Loading)) {
            let mut response =
                Response::new("the operator is starting: send it again\n".to_owned());
            *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            return response;
        }
        let token = match secret {
            Some(Secret::Present(data)) => token(&data).ok(),
            _ => None,
        };
        let deliver = |body| async {
            let dataset = dataset.expect("only the webhook of a Dataset has a token");
            let delivered = self.deliver(&dataset, mount, body).await;
            delivered.map_err(|error| (error.code, error.message))
        };
        self.receiver
            .respond(request, token.as_ref(), deliver)
            .await
    }
}

impl EventHandler {
    /// The Dataset of a mount with a webhook, and the Secret with its token.
    fn webhook(&self, mount: &str) -> Option<(Arc<Dataset>, Secret)> {
        let Key { namespace, name } = dataset_of(mount)?;
        let dataset = self
            .informers
            .datasets
            .get(&ObjectRef::new(&name).within(&namespace))?;
        let secret = Key::new(namespace, webhook_secret(&dataset, mount)?);
        Some((dataset, self.secrets.get(&secret).credentials()))
    }

    async fn deliver(
        &self,
        dataset: &Dataset,
        mount: String,
        body: Bytes,
    ) -> std::result::Result<(), CallError> {
        let Key { namespace, name } = cluster_of(dataset);
        let cluster = self
            .informers
            .clusters
            .get(&ObjectRef::new(&name).within(&namespace));
        let masters = cluster.and_then(|cluster| self.monitor.get(&uid(&*cluster)));
        // Also keeps a Dataset without a grant from reaching the masters.
        let Some(masters) = masters.filter(|it| it.view().table.contains_key(&mount)) else {
            let text = "the Dataset is not mounted yet: see its conditions";
            return Err(CallError::new(Code::Unavailable, text));
        };
        let request = ChangedRequest { mount, body };
        let call = masters.call("deliver events", |mut admin| async move {
            admin.changed(request).await
        });
        call.await.map(drop)
    }
}
