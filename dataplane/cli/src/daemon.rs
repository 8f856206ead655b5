//! The daemons: `forebay master|worker|fuse|gateway|node|keeper|mounter`. Each prints `ready …` once it is serving.

use crate::{
    args::MounterArgs,
    certificate,
    failure::Failure,
    mount_arg,
    process::{init, print_ready},
    signal::StopSignals,
    succession::await_successor,
};
use forebay_config::{FuseConfig, GatewayConfig, MasterConfig, NodeConfig, WorkerConfig};
use forebay_fuse::{
    FuseHost, NodeHost,
    keeper::{self, KeeperConfig},
};
use forebay_gateway::Gateway;
use forebay_master::{Master, recovery};
use forebay_service::{Shutdown, config, http};
use forebay_worker::Worker;
use prometheus_client::registry::Registry;
use std::{
    env, net::SocketAddr, os::unix::process::CommandExt as _, path::Path, process::Command,
    sync::Arc,
};

/// `forebay master --config FILE`.
pub(crate) async fn master(file: &Path) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    let mut registry = init();
    let shutdown = Shutdown::new();
    let mut config: MasterConfig = config::load(Some(file))?;
    config.mounts = mount_arg::with_options(config.mounts, &[])?;
    config.cluster = known_cluster(file)?;
    let data_dir = config.data_dir.clone();
    if let Some(owner) = config.tls.as_ref().and_then(certificate::last_owner) {
        recovery::note_owner(&data_dir, &owner).map_err(|error| {
            Failure::run(format!("cannot write to {}: {error}", data_dir.display()))
        })?;
    }
    let dialer = certificate::dialer(config.tls.clone(), config.insecure, None, &shutdown);
    let starting = async {
        dialer.transport().ready().await;
        Master::start(config, &dialer, &mut registry, &shutdown).await
    };
    let Some(master) = started(starting, &mut stop, &shutdown).await? else {
        return Ok(());
    };
    print_ready(&master.address().to_string());
    let stopped = stop.wait_or(&shutdown).await;
    master.step_down().await;
    shutdown.finish().await;
    master.close().await;
    if stopped.is_err() && recovery::is_forced(&data_dir) {
        tracing::info!("restarting as the only member of the quorum");
        let error = Command::new(env::current_exe()?)
            .args(env::args_os().skip(1))
            .exec();
        return Err(Failure::run(format!(
            "cannot restart: {error}: start this master again"
        )));
    }
    stopped
}

/// What the operator has written beside the configuration of a master.
fn known_cluster(config: &Path) -> Result<Option<String>, Failure> {
    let file = config.with_extension(MasterConfig::CLUSTER_EXTENSION);
    if file == config || !file.is_file() {
        return Ok(None);
    }
    let unreadable = |error| Failure::run(format!("cannot read {}: {error}", file.display()));
    let bytes = forebay_types::input::read(&file).map_err(unreadable)?;
    Ok(Some(String::from_utf8_lossy(&bytes).trim().to_owned()))
}

/// `forebay worker --config FILE`.
pub(crate) async fn worker(file: &Path) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    let mut registry = init();
    let shutdown = Shutdown::new();
    let config: WorkerConfig = config::load(Some(file))?;
    let dialer = certificate::dialer(
        config.tls.clone(),
        config.insecure,
        config.advertise.as_ref(),
        &shutdown,
    );
    let issuer = config.tls.clone().and_then(|tls| tls.issuer);
    let starting = async {
        dialer.transport().ready().await;
        Worker::start(config, &dialer, &mut registry, &shutdown).await
    };
    let Some(worker) = started(starting, &mut stop, &shutdown).await? else {
        return Ok(());
    };
    worker.follow(file.to_owned(), &shutdown);
    print_ready(&worker.address().to_string());
    let stopped = stop.wait_or(&shutdown).await;
    if stopped.is_ok() {
        let leaving = async {
            if let Some(issuer) = &issuer {
                tokio::select! {
                    biased;
                    () = worker.await_no_writers() => {}
                    () = await_successor(issuer) => {}
                }
            }
            worker.drain().await;
            let is_ephemeral = std::env::var_os(WorkerConfig::EPHEMERAL).is_some();
            worker.hand_over_scratch(is_ephemeral).await;
        };
        tokio::select! {
            () = leaving => {}
            () = stop.wait() => tracing::warn!("second signal received, leaving dirty and scratch files to the next start"),
        }
    }
    shutdown.finish().await;
    stopped
}

/// `forebay fuse --config FILE`.
pub(crate) async fn fuse(file: &Path) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    let mut registry = init();
    let shutdown = Shutdown::new();
    let config: FuseConfig = config::load(Some(file))?;
    let listen = config.http;
    let dialer = certificate::dialer(config.tls.clone(), false, None, &shutdown);
    let starting = FuseHost::start(config, None, &dialer, &mut registry, &shutdown);
    let Some(host) = started(starting, &mut stop, &shutdown).await? else {
        return Ok(());
    };
    serve_http(listen, registry, &shutdown).await?;
    print_ready(&host.mount_point().display().to_string());
    tokio::select! {
        () = stop.wait() => {}
        () = host.ended() => tracing::info!("another process unmounted the file system"),
    }
    host.unmount().await?;
    shutdown.finish().await;
    Ok(())
}

/// `forebay gateway --config FILE`.
pub(crate) async fn gateway(file: &Path) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    let mut registry = init();
    let shutdown = Shutdown::new();
    let config: GatewayConfig = config::load(Some(file))?;
    let listen = config.http;
    let dialer = certificate::dialer(config.tls.clone(), false, None, &shutdown);
    let starting = async {
        dialer.transport().ready().await;
        Gateway::start(config, None, &dialer, &mut registry, &shutdown).await
    };
    let Some(gateway) = started(starting, &mut stop, &shutdown).await? else {
        return Ok(());
    };
    if let Some(listen) = listen {
        http::serve(listen, Arc::new(registry), gateway.readiness(), &shutdown).await?;
    }
    print_ready(&gateway.address().to_string());
    stop.wait().await;
    tokio::select! {
        () = gateway.drain() => {}
        () = stop.wait() => tracing::warn!("second signal received, exiting immediately"),
    }
    shutdown.finish().await;
    Ok(())
}

/// `forebay node --config FILE`.
pub(crate) async fn node(file: &Path) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    let mut registry = init();
    let shutdown = Shutdown::new();
    let config: NodeConfig = config::load(Some(file))?;
    // What is known of volumes is served meanwhile.
    let dialer = certificate::dialer(config.tls.clone(), false, None, &shutdown);
    let host = NodeHost::start(&config, &dialer, &mut registry, &shutdown).await?;
    serve_http_unless(config.http, registry, host.readiness(), &shutdown).await?;
    print_ready(&config.socket.display().to_string());
    stop.wait().await;
    tokio::select! {
        () = host.may_end() => {}
        () = stop.wait() => tracing::warn!("second signal received, exiting immediately"),
    }
    // Only a successor with volumes must start without the operator. After an uninstall, nobody else would delete the key.
    if let Some(tls) = config.tls.as_ref().filter(|_| !host.has_volumes()) {
        certificate::discard(tls);
    }
    if host.outlives_process() {
        // A clean shutdown would answer pending requests with errors. The successor answers them
        // instead.
        let _settled = host.settle().await;
        std::process::exit(0);
    }
    host.close().await;
    shutdown.finish().await;
    Ok(())
}

/// `forebay keeper --config FILE`.
pub(crate) async fn keeper(file: &Path) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    init();
    let shutdown = Shutdown::new();
    let config: KeeperConfig = config::load(Some(file))?;
    let socket = config.socket.display();
    let keeper = keeper::start(&config, &shutdown)
        .await
        .map_err(|error| Failure::run(format!("cannot listen on {socket}: {error}")))?;
    print_ready(&socket.to_string());
    stop.wait().await;
    tokio::select! {
        () = keeper.may_end() => {}
        () = stop.wait() => tracing::warn!("second signal received, exiting immediately"),
    }
    shutdown.finish().await;
    Ok(())
}

/// `forebay mounter`.
pub(crate) async fn mounter(args: &MounterArgs) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    init();
    let shutdown = Shutdown::new();
    let socket = args.socket.display();
    forebay_fuse::mounter::serve(&args.socket, &args.staging, &shutdown)
        .map_err(|error| Failure::run(format!("cannot listen on {socket}: {error}")))?;
    print_ready(&socket.to_string());
    stop.wait().await;
    shutdown.finish().await;
    Ok(())
}

/// Waits until the daemon has started, which may depend on others. `None`: a signal came first. Fails if a
/// background task has ended the process meanwhile.
async fn started<T, E: Into<Failure>>(
    starting: impl Future<Output = Result<T, E>>,
    stop: &mut StopSignals,
    shutdown: &Shutdown,
) -> Result<Option<T>, Failure> {
    let started = tokio::select! {
        biased;
        started = starting => started.map(Some).map_err(E::into),
        stopped = stop.wait_or(shutdown) => stopped.map(|()| None),
    };
    if !matches!(started, Ok(Some(_))) {
        shutdown.finish().await;
    }
    started
}

/// Serves metrics and health of a FUSE host, if configured.
async fn serve_http(
    listen: Option<SocketAddr>,
    registry: Registry,
    shutdown: &Shutdown,
) -> Result<(), Failure> {
    serve_http_unless(listen, registry, Arc::new(|| None), shutdown).await
}

/// Serves metrics and probes. The process is ready until it stops, unless `fault` says why not.
async fn serve_http_unless(
    listen: Option<SocketAddr>,
    registry: Registry,
    fault: http::Readiness,
    shutdown: &Shutdown,
) -> Result<(), Failure> {
    let Some(listen) = listen else { return Ok(()) };
    let serving = shutdown.clone();
    let readiness: http::Readiness = Arc::new(move || {
        serving
            .has_begun()
            .then(|| "stopping".to_owned())
            .or_else(&*fault)
    });
    http::serve(listen, Arc::new(registry), readiness, shutdown).await?;
    Ok(())
}
