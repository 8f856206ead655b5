//! Serves the console. Only the leading replica knows Datasets and masters, so the others pass connections on to it.

mod caller;
mod relay;

pub(crate) use relay::relay;

use crate::plan::dataset::volume;
use crate::{
    admission::{Admission, patiently},
    https::{self, Handler},
    informers::Informers,
    masters::monitor::MasterMonitor,
    plan::console::{Observed, accounts, visible},
};
use forebay_ca::Authority;
use forebay_console::{Backend, Cluster, NAME, Refusal, Scope};
use forebay_service::Shutdown;
use http::{HeaderMap, Request, Response};
use hyper::body::Incoming;
use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::sleep;

/// How often the namespaces that need a ServiceAccount are determined, …
const ACCOUNTS_INTERVAL: Duration = Duration::from_secs(2);
/// … and after how many of these rounds all are applied again, because nothing watches them.
const ROUNDS: usize = 300;

pub(crate) struct Console {
    pub(crate) admission: Admission,
    pub(crate) informers: Arc<Informers>,
    pub(crate) monitor: Arc<MasterMonitor>,
    /// The operator's own namespace.
    pub(crate) system: String,
}

impl Console {
    /// Never returns.
    pub(crate) async fn run(
        self: Arc<Self>,
        listen: SocketAddr,
        authority: Arc<Authority>,
        shutdown: Shutdown,
    ) {
        let tls = https::certified(authority, NAME, &self.system, &shutdown).await;
        let serve = || https::serve(listen, tls.clone(), Arc::clone(&self), &shutdown);
        let address = patiently("the console is not served", serve).await;
        tracing::info!(%address, "serving the console");
        loop {
            self.keep_accounts().await;
        }
    }

    async fn keep_accounts(&self) {
        let mut applied = BTreeMap::new();
        let mut failed = BTreeMap::new();
        for round in 0..ROUNDS {
            for (namespace, account) in accounts(
                &self.informers.clusters.state(),
                &self.informers.datasets.state(),
                &self.informers.volumes.matching(volume::is_of_user),
                &self.system,
            ) {
                // The pause after a failure doubles.
                let is_paused = failed
                    .get(&namespace)
                    .is_some_and(|first| !usize::is_power_of_two(round - first));
                if is_paused || applied.get(&namespace) == Some(&account) {
                    continue;
                }
                match self.admission.apply(&account).await {
                    Ok(()) => {
                        failed.remove(&namespace);
                        applied.insert(namespace, account);
                    }
                    Err(error) => {
                        tracing::warn!(%error, namespace, "kubectl forebay does not work in a namespace; retrying");
                        failed.entry(namespace).or_insert(round);
                    }
                }
            }
            sleep(ACCOUNTS_INTERVAL).await;
        }
    }
}

impl Handler for Console {
    async fn respond(&self, request: Request<Incoming>) -> Response<String> {
        let (request, _) = request.into_parts();
        forebay_console::respond(self, &request).await
    }
}

#[async_trait::async_trait]
impl Backend for Console {
    async fn scope(&self, headers: &HeaderMap) -> Result<Scope, Refusal> {
        let informers = &*self.informers;
        let caller = caller::of(&self.admission.client, informers, headers).await?;
        let observed = Observed {
            clusters: informers.clusters.state(),
            datasets: informers.datasets.state(),
            policies: informers.policies.state(),
            volumes: informers
                .volumes
                .matching(|it| volume::is_own(it) || volume::is_of_user(it)),
            pods: informers.claim_users.state(),
        };
        let clusters = visible(&observed, &caller.grant).into_iter();
        let clusters = clusters.map(|(uid, cluster)| Cluster {
            is_missing: uid.is_none(),
            leader: uid.and_then(|uid| self.monitor.get(&uid)?.channel()),
            ..cluster
        });
        Ok(Scope {
            who: caller.who,
            namespace: caller.namespace,
            clusters: clusters.collect(),
        })
    }
}
