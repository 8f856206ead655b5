//! Starts the operator and connects its parts.

use crate::{
    admission::{Admission, locality::Locality, placements::Placements},
    apply::Applier,
    certificates::{self, CertificateAuthority},
    clock,
    console::{self, Console},
    controller::{
        self, Queue, cluster::ClusterController, dataset::DatasetController,
        erasure::ErasureController, gate::GateController, rewrite::RewriteController,
        user_claim::UserClaimController, warmup::WarmupController,
    },
    election::Election,
    event::Events,
    informers::{
        Informers, Queues, reflector::Reflector, secrets::Secrets, unreadable::Unreadables,
    },
    masters::{
        calls::MountCalls,
        monitor::{Dial, MasterMonitor},
    },
    metrics::Metrics,
    plan::{admission::host_path::HostPaths, dataset::events::Endpoint},
    status::StatusWriter,
    store_events::{EventHandler, EventServer},
    tokens::TokenCache,
};
use forebay_rpc::Dialer;
use forebay_service::{Shutdown, config::ConfigError, http, webhook::Receiver};
use futures::channel::mpsc;
use k8s_openapi::api::core::v1::{LocalObjectReference, Pod};
use kube::{Api, Client, api::ListParams};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

// Maximum numbers of objects that are reconciled concurrently, by kind.
const CLUSTERS_AT_ONCE: u16 = 8;
const DATASETS_AT_ONCE: u16 = 32;
const POLICIES_AT_ONCE: u16 = 32;
const CLAIMS_AT_ONCE: u16 = 32;
const ERASURES_AT_ONCE: u16 = 8;
const REWRITES_AT_ONCE: u16 = 8;
const PODS_AT_ONCE: u16 = 32;

/// Settings of an operator.
#[derive(Clone)]
pub struct Settings {
    /// Image of masters and workers, unless a CacheCluster names another one.
    pub image: String,
    /// PriorityClass of masters, workers and gateways, unless a CacheCluster names another one.
    pub priority_class: Option<String>,
    /// Architecture of the image, if it has only one.
    pub architecture: Option<String>,
    /// Directories of nodes that CacheClusters may use.
    pub host_paths: HostPaths,
    /// Namespace of the Lease and of the pods that erase cache directories.
    pub namespace: String,
    /// Namespaces to serve in addition to that one. Empty: all.
    pub watch_namespaces: BTreeSet<String>,
    /// Unique name of this replica in the leader election.
    pub identity: String,
    /// Address on which `/metrics`, `/healthz` and `/readyz` are served.
    pub http: SocketAddr,
    /// Address of the admission webhook, if it is needed.
    pub webhook: SocketAddr,
    /// Address of the webhook for the events of under stores.
    pub events: SocketAddr,
    /// Address of the console.
    pub console: SocketAddr,
    /// IP address of this pod, through which others reach the webhooks. Absent: no webhooks.
    pub pod_ip: Option<IpAddr>,
    /// The nodes that cache the data of claims.
    pub placements: Arc<Placements>,
    /// Address on which certificates are issued.
    pub certificates: SocketAddr,
    /// Addresses of masters.
    pub dial: Dial,
}

/// A replica of the operator.
pub struct Operator {
    client: Client,
    settings: Settings,
    metrics: Arc<Metrics>,
    ready: Arc<AtomicBool>,
    shutdown: Shutdown,
    address: SocketAddr,
}

impl Operator {
    /// Serves metrics and health checks.
    pub async fn start(
        client: Client,
        settings: Settings,
        shutdown: &Shutdown,
    ) -> Result<Operator, ConfigError> {
        let metrics = Arc::new(Metrics::default());
        let mut registry = Registry::default();
        metrics.register(&mut registry);
        let ready = Arc::new(AtomicBool::new(false));
        let readiness: http::Readiness = {
            let ready = Arc::clone(&ready);
            let stopping = shutdown.clone();
            Arc::new(move || {
                if stopping.has_begun() {
                    return Some("stopping".to_owned());
                }
                let waits = !ready.load(Ordering::Acquire);
                waits.then(|| "waiting for the API server".to_owned())
            })
        };
        let address = http::serve(settings.http, Arc::new(registry), readiness, shutdown).await?;
        Ok(Operator {
            client,
            settings,
            metrics,
            ready,
            shutdown: shutdown.clone(),
            address,
        })
    }

    /// Address of metrics and health checks, with the actual port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Acts while it is the leader. Returns false if it lost the Lease: the process must exit.
    pub async fn run(self) -> Result<bool, ConfigError> {
        let Settings {
            namespace,
            identity,
            ..
        } = &self.settings;
        let admission = self.admission();
        let options = certificates::Options {
            listen: self.settings.certificates,
            namespace: namespace.clone(),
        };
        let authority = tokio::select! {
            started = certificates::start(&admission, options, &self.shutdown) => started?,
            () = self.shutdown.begun() => return Ok(true),
        };
        tracing::info!(address = %authority.address, "issuing certificates");
        let mut election = Election::new(self.client.clone(), namespace, identity);
        // A standby is ready.
        self.ready.store(true, Ordering::Release);
        tokio::select! {
            () = election.win() => {}
            never = console::relay(&self.client, namespace, self.settings.console, self.settings.pod_ip) => match never {},
            () = self.shutdown.begun() => return Ok(true),
        }
        tracing::info!(identity, "acquired the lease");
        self.metrics.leads(true);
        self.ready.store(false, Ordering::Release);
        let acting = Shutdown::new();
        let kept = {
            let act = self.act(&authority, &acting);
            tokio::pin!(act);
            tokio::select! {
                () = &mut act => true,
                () = election.keep() => {
                    tracing::error!("lost the lease: exiting, since another replica may be the leader");
                    false
                }
                () = self.shutdown.begun() => {
                    // Finish reconciliations in progress, and start no others.
                    acting.begin();
                    tokio::select! {
                        () = &mut act => {}
                        () = election.keep() => {}
                    }
                    true
                }
            }
        };
        self.metrics.leads(false);
        acting.finish().await;
        if kept {
            election.release().await;
        }
        Ok(kept)
    }

    /// Starts the webhook for the events of under stores, if they can reach this pod.
    fn receive_events(
        &self,
        authority: &CertificateAuthority,
        handler: EventHandler,
        shutdown: &Shutdown,
    ) -> Option<Endpoint> {
        let server = EventServer {
            admission: self.admission(),
            authority: Arc::clone(&authority.issuer),
            namespace: self.settings.namespace.clone(),
            listen: self.settings.events,
            pod_ip: self.settings.pod_ip?,
        };
        shutdown.spawn(server.run(Arc::new(handler), shutdown.clone()));
        Some(Endpoint {
            namespace: self.settings.namespace.clone(),
            authority: authority.issuer.certificate().to_owned(),
        })
    }

    /// Those of this replica's pod. None if it runs outside of Kubernetes.
    async fn pull_secrets(&self) -> Vec<LocalObjectReference> {
        let pods = Api::<Pod>::namespaced(self.client.clone(), &self.settings.namespace);
        let own =
            ListParams::default().fields(&format!("metadata.name={}", self.settings.identity));
        match pods.list(&own).await {
            Ok(found) => found
                .into_iter()
                .filter_map(|pod| pod.spec?.image_pull_secrets)
                .flatten()
                .collect(),
            Err(error) => {
                tracing::warn!(%error, "cannot read the operator's pod: erasers get no pull secrets");
                Vec::new()
            }
        }
    }

    fn admission(&self) -> Admission {
        Admission {
            client: self.client.clone(),
            metrics: Arc::clone(&self.metrics),
        }
    }

    async fn act(&self, authority: &CertificateAuthority, shutdown: &Shutdown) {
        let (clusters, clusters_due) = Queue::new();
        let (datasets, datasets_due) = Queue::new();
        let (policies, policies_due) = Queue::new();
        let (claims, claims_due) = Queue::new();
        let (erasers, erasers_due) = Queue::new();
        let (gated_pods, pods_due) = Queue::new();
        let (rewrites, rewrites_due) = Queue::new();
        let (ending_workers, workers_ending) = mpsc::unbounded();
        let queues = Queues {
            clusters,
            datasets,
            policies,
            claims,
            erasers,
            gated_pods,
            rewrites,
            ending_workers,
        };
        let client = self.client.clone();
        let events = Events::new(client.clone(), self.settings.identity.clone());
        let unreadable =
            Unreadables::new(events.clone(), Arc::clone(&self.metrics), shutdown.clone());
        let mut namespaces = self.settings.watch_namespaces.clone();
        if !namespaces.is_empty() {
            namespaces.insert(self.settings.namespace.clone());
        }
        // Watches end last: reconciliations in progress use them.
        let reflector = Reflector {
            namespaces: &namespaces,
            shutdown,
            metrics: &self.metrics,
            unreadable: &Arc::new(unreadable),
        };
        let informers = Arc::new(Informers::watch(
            &self.client,
            &queues,
            &reflector,
            &self.settings.namespace,
        ));
        let listed = tokio::select! {
            listed = informers.is_ready() => listed,
            () = shutdown.begun() => false,
        };
        if !listed {
            return;
        }
        self.ready.store(true, Ordering::Release);
        tracing::info!("everything is listed");
        let admission = self.admission();
        let Settings {
            namespace,
            host_paths,
            ..
        } = &self.settings;
        shutdown.spawn(admission.clone().restrict(host_paths.clone()));
        let locality = Locality {
            admission,
            placements: Arc::clone(&self.settings.placements),
            namespace: namespace.clone(),
            webhook: self.settings.webhook,
            pod_ip: self.settings.pod_ip,
            shutdown: shutdown.clone(),
        };
        shutdown.spawn(locality.install());
        let applier = Arc::new(Applier::new(
            client.clone(),
            Arc::clone(&informers),
            Arc::clone(&self.metrics),
        ));
        let status = StatusWriter {
            client: client.clone(),
            metrics: Arc::clone(&self.metrics),
        };
        let secrets = Secrets::new(
            client.clone(),
            queues.clone(),
            informers.access.clone(),
            shutdown.clone(),
        );
        let dial = Arc::clone(&self.settings.dial);
        let dialer = Dialer::over(authority.transport.clone());
        let monitor = MasterMonitor::new(
            dialer,
            dial,
            queues.clone(),
            secrets.clone(),
            &informers,
            shutdown.clone(),
        );
        let monitor = Arc::new(monitor);
        let calls = MountCalls::new(queues, Arc::clone(&self.metrics), shutdown.clone());
        let cluster = Arc::new(ClusterController {
            tokens: TokenCache::new(client.clone()),
            client,
            informers: Arc::clone(&informers),
            applier: Arc::clone(&applier),
            status: status.clone(),
            events: events.clone(),
            secrets: secrets.clone(),
            monitor: Arc::clone(&monitor),
            metrics: Arc::clone(&self.metrics),
            authority: authority.issuer.certificate().to_owned(),
            image: self.settings.image.clone(),
            pull_secrets: self.pull_secrets().await,
            architecture: self.settings.architecture.clone(),
            priority_class: self.settings.priority_class.clone(),
            system: namespace.clone(),
            is_ipv6: self.settings.pod_ip.is_some_and(|ip| ip.is_ipv6()),
            host_paths: host_paths.clone(),
            not_grown: Mutex::default(),
            lacks_same_node: AtomicBool::new(false),
        });
        let warmup = Arc::new(WarmupController {
            informers: Arc::clone(&informers),
            status: status.clone(),
            events: events.clone(),
            monitor: Arc::clone(&monitor),
            metrics: Arc::clone(&self.metrics),
            remembered: Mutex::default(),
            started: clock::now(),
        });
        let claim = Arc::new(UserClaimController {
            monitor: Arc::clone(&monitor),
            informers: Arc::clone(&informers),
            applier: Arc::clone(&applier),
            events: events.clone(),
            placements: Arc::clone(&self.settings.placements),
            emitted: Mutex::default(),
        });
        let gate = Arc::new(GateController {
            client: self.client.clone(),
            informers: Arc::clone(&informers),
            events: events.clone(),
            emitted: Mutex::default(),
        });
        shutdown.spawn(controller::namespace::run(
            self.client.clone(),
            Arc::clone(&informers),
            workers_ending,
        ));
        let rewrite = Arc::new(RewriteController {
            informers: Arc::clone(&informers),
            applier: Arc::clone(&applier),
        });
        let erasure = Arc::new(ErasureController {
            applier: Arc::clone(&applier),
            system: namespace.clone(),
        });
        if self.settings.pod_ip.is_some() {
            let console = Console {
                admission: self.admission(),
                informers: Arc::clone(&informers),
                monitor: Arc::clone(&monitor),
                system: namespace.clone(),
            };
            shutdown.spawn(Arc::new(console).run(
                self.settings.console,
                Arc::clone(&authority.issuer),
                shutdown.clone(),
            ));
        }
        let handler = EventHandler {
            informers: Arc::clone(&informers),
            secrets: secrets.clone(),
            monitor: Arc::clone(&monitor),
            receiver: Receiver::default(),
        };
        let dataset = Arc::new(DatasetController {
            client: self.client.clone(),
            webhook: self.receive_events(authority, handler, shutdown),
            informers: Arc::clone(&informers),
            applier,
            status,
            events,
            secrets,
            monitor: Arc::clone(&monitor),
            tokens: TokenCache::new(self.client.clone()),
            calls: Arc::new(calls),
            placements: Arc::clone(&self.settings.placements),
            started: clock::now(),
        });
        let clusters = controller::run(
            "CacheCluster",
            CLUSTERS_AT_ONCE,
            informers.clusters.clone(),
            clusters_due,
            Arc::clone(&self.metrics),
            shutdown.clone(),
            move |object| {
                let cluster = Arc::clone(&cluster);
                async move { cluster.reconcile(object).await }
            },
        );
        let datasets = controller::run(
            "Dataset",
            DATASETS_AT_ONCE,
            informers.datasets.clone(),
            datasets_due,
            Arc::clone(&self.metrics),
            shutdown.clone(),
            move |object| {
                let dataset = Arc::clone(&dataset);
                async move { dataset.reconcile(object).await }
            },
        );
        let policies = controller::run(
            "WarmupPolicy",
            POLICIES_AT_ONCE,
            informers.policies.clone(),
            policies_due,
            Arc::clone(&self.metrics),
            shutdown.clone(),
            move |object| {
                let warmup = Arc::clone(&warmup);
                async move { warmup.reconcile(object).await }
            },
        );
        let claims = controller::run(
            "PersistentVolumeClaim",
            CLAIMS_AT_ONCE,
            informers.claims.clone(),
            claims_due,
            Arc::clone(&self.metrics),
            shutdown.clone(),
            move |object| {
                let claim = Arc::clone(&claim);
                async move { claim.reconcile(object).await }
            },
        );
        let erasures = controller::run(
            "DaemonSet",
            ERASURES_AT_ONCE,
            informers.daemon_sets.clone(),
            erasers_due,
            Arc::clone(&self.metrics),
            shutdown.clone(),
            move |object| {
                let erasure = Arc::clone(&erasure);
                async move { erasure.reconcile(object).await }
            },
        );
        let pods = controller::run(
            "Pod",
            PODS_AT_ONCE,
            informers.gated_pods.clone(),
            pods_due,
            Arc::clone(&self.metrics),
            shutdown.clone(),
            move |object| {
                let gate = Arc::clone(&gate);
                async move { gate.reconcile(object).await }
            },
        );
        let rewrites = controller::run(
            "PersistentVolume",
            REWRITES_AT_ONCE,
            informers.volumes.rewrites.clone(),
            rewrites_due,
            Arc::clone(&self.metrics),
            shutdown.clone(),
            move |object| {
                let rewrite = Arc::clone(&rewrite);
                async move { rewrite.reconcile(object).await }
            },
        );
        futures::join!(
            clusters, datasets, policies, claims, erasures, pods, rewrites
        );
    }
}
