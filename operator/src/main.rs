//! `forebay-operator`: command line, logs and signals.

use clap::Parser;
use forebay_operator::{Operator, Settings};
use forebay_service::Shutdown;
use kube::{Client, Config};
use std::{
    net::{IpAddr, SocketAddr},
    process::ExitCode,
    sync::Arc,
};
use tokio::signal::unix::{SignalKind, signal};

/// Kubernetes operator of Forebay: manages CacheClusters, Datasets and WarmupPolicies
#[derive(Debug, Parser)]
#[command(version)]
struct Flags {
    /// Container image of masters and workers, unless a CacheCluster names another one; also of the
    /// pods that erase cache directories after a CacheCluster was deleted
    #[arg(long, env = "FOREBAY_OPERATOR_IMAGE")]
    image: String,
    /// PriorityClass of masters, workers and gateways, unless a CacheCluster names another one [default: none]
    #[arg(long, env = "FOREBAY_OPERATOR_PRIORITY_CLASS")]
    priority_class: Option<String>,
    /// Architecture of the image, such as amd64. Masters, workers and gateways run only on such nodes, unless their
    /// nodeSelector names one [default: any]
    #[arg(long, env = "FOREBAY_OPERATOR_ARCHITECTURE")]
    architecture: Option<String>,
    /// Directories of nodes that CacheClusters may use as hostPath, separated by commas;
    /// subdirectories are not included
    #[arg(
        long,
        env = "FOREBAY_OPERATOR_HOST_PATHS",
        default_value = "/var/lib/forebay",
        value_delimiter = ','
    )]
    host_paths: Vec<String>,
    /// Namespaces to serve in addition to the operator's own, separated by commas [default: all]
    #[arg(long, env = "FOREBAY_OPERATOR_WATCH_NAMESPACES", value_delimiter = ',')]
    watch_namespaces: Vec<String>,
    /// Address on which to serve /metrics, /healthz and /readyz
    #[arg(long, env = "FOREBAY_OPERATOR_HTTP", default_value = "[::]:7301")]
    http: SocketAddr,
    /// Address on which to serve the admission webhook; used only if the API server has no
    /// MutatingAdmissionPolicies
    #[arg(long, env = "FOREBAY_OPERATOR_WEBHOOK", default_value = "[::]:7302")]
    webhook: SocketAddr,
    /// Address on which certificates are issued to masters, workers and FUSE hosts
    #[arg(
        long,
        env = "FOREBAY_OPERATOR_CERTIFICATES",
        default_value = "[::]:7303"
    )]
    certificates: SocketAddr,
    /// Address on which to receive the events that under stores post for Datasets
    #[arg(long, env = "FOREBAY_OPERATOR_EVENTS", default_value = "[::]:7305")]
    events: SocketAddr,
    /// Address on which to serve the console, for `kubectl forebay`
    #[arg(long, env = "FOREBAY_OPERATOR_CONSOLE", default_value = "[::]:7304")]
    console: SocketAddr,
    /// IP address of this pod, through which the API server and under stores reach the webhooks
    /// [default: no webhooks]
    #[arg(long, env = "FOREBAY_OPERATOR_POD_IP")]
    pod_ip: Option<IpAddr>,
    /// Namespace of the Lease, the certificate authority, the webhook's Service and the pods that
    /// erase cache directories [default: that of this pod or of the kubeconfig]
    #[arg(long, env = "FOREBAY_OPERATOR_NAMESPACE")]
    namespace: Option<String>,
    /// Unique name of this replica in the leader election, such as the name of its pod
    #[arg(long, env = "FOREBAY_OPERATOR_IDENTITY")]
    identity: String,
}

fn main() -> ExitCode {
    forebay_service::panic::install();
    let flags = Flags::parse();
    forebay_service::telemetry::init();
    forebay_service::limits::raise_open_files();
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return failed(&error.to_string()),
    };
    match runtime.block_on(run(flags)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(why) => failed(&why),
    }
}

fn failed(why: &str) -> ExitCode {
    eprintln!("forebay-operator: {why}");
    ExitCode::FAILURE
}

async fn run(flags: Flags) -> Result<bool, String> {
    // Fails only if the same provider was installed already.
    #[expect(deprecated, reason = "ring lacks post-quantum key exchange")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let mut interrupt = signal(SignalKind::interrupt()).map_err(|e| e.to_string())?;
    let mut terminate = signal(SignalKind::terminate()).map_err(|e| e.to_string())?;
    let config = Config::infer().await.map_err(|e| e.to_string())?;
    let namespace = flags.namespace.unwrap_or(config.default_namespace.clone());
    let client = Client::try_from(config).map_err(|e| e.to_string())?;
    let settings = Settings {
        image: flags.image,
        architecture: flags.architecture.filter(|name| !name.is_empty()),
        priority_class: flags.priority_class.filter(|name| !name.is_empty()),
        host_paths: flags.host_paths.into_iter().collect(),
        watch_namespaces: flags
            .watch_namespaces
            .into_iter()
            .filter(|name| !name.is_empty())
            .collect(),
        namespace,
        identity: flags.identity,
        http: flags.http,
        webhook: flags.webhook,
        events: flags.events,
        console: flags.console,
        pod_ip: flags.pod_ip,
        placements: Arc::default(),
        certificates: flags.certificates,
        dial: Arc::new(|names, id| Ok(names.address(id))),
    };
    let shutdown = Shutdown::new();
    let stopping = shutdown.clone();
    shutdown.spawn(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        stopping.begin();
    });
    let operator = Operator::start(client, settings, &shutdown).await;
    let operator = operator.map_err(|e| e.to_string())?;
    let kept = operator.run().await.map_err(|e| e.to_string())?;
    shutdown.finish().await;
    Ok(kept)
}
