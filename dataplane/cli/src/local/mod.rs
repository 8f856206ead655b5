//! `forebay local`: master, worker, FUSE host and S3 gateway in one process, with the same code as the daemons.

pub(crate) mod background;
pub(crate) mod cache_command;
pub(crate) mod caches;
pub(crate) mod fstab;
pub(crate) mod overlap;
pub(crate) mod plan;
mod sockets;
mod summary;
pub(crate) mod umount;

use crate::{
    args::LocalArgs,
    failure::Failure,
    freezing::await_frozen,
    process::{prepare, print_ready},
    signal::StopSignals,
    tier_arg, upgrade,
};
use background::Background;
use forebay_config::{FuseConfig, GatewayConfig, WorkerConfig};
use forebay_fuse::FuseHost;
use forebay_gateway::{Gateway, KeyFile};
use forebay_master::Master;
use forebay_rpc::Dialer;
use forebay_service::{Shutdown, data_dir::DataDir, http, telemetry};
use forebay_types::{Address, ByteSize};
use forebay_vfs::NodeWorker;
use forebay_worker::Worker;
use futures::future::OptionFuture;
use plan::Plan;
use prometheus_client::registry::Registry;
use sockets::SocketDir;
use std::{
    io::{self, IsTerminal as _, Write as _},
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{signal::unix::signal, time::timeout};

/// The role of the data directory.
const ROLE: &str = "local";

/// Leaves out how master and worker find each other. Targets match by prefix, so `forebay_master::` are the modules of
/// that crate without its root.
const LOG_FILTER: &str = "info,forebay_master=warn,forebay_master::=info,\
    forebay_master::leader::leadership=warn,forebay_master::rpc::registry=warn,\
    forebay_worker::registration=warn,forebay_cache::maintenance::load=warn";

/// Opens the data directory, unless it or its parts are those of a newer version.
pub(crate) fn open_data_dir(path: &std::path::Path) -> Result<DataDir, Failure> {
    let (data_dir, ()) = DataDir::open_checked(path, ROLE, || {
        DataDir::check(&path.join("worker"), "worker")?;
        Master::check(&path.join("master"))
    })?;
    Ok(data_dir)
}

/// Serves until a signal arrives or the file system is unmounted.
pub(crate) async fn run(
    dialer: &Dialer,
    args: LocalArgs,
    background: Option<Background>,
) -> Result<(), Failure> {
    let mut stop = StopSignals::install()?;
    telemetry::init_with(
        LOG_FILTER,
        background.is_none() && io::stderr().is_terminal(),
    );
    let mut registry = prepare();
    let mut plan = Plan::of(args)?;
    plan.background = background;
    if let Some(mount_point) = &plan.mount_point {
        let real = forebay_fuse::mount::check(mount_point)?;
        overlap::check(&plan, &real)?;
    }
    let data_dir = open_data_dir(&plan.data_dir)?;
    if plan.tiers.is_empty() {
        plan.tiers.push(tier_arg::default_tier(
            &plan.data_dir.join(caches::DEFAULT_TIER),
        )?);
    }
    let sockets = SocketDir::create(data_dir.path())?;
    let shutdown = Shutdown::new();
    let master = plan::master_config(
        &plan.data_dir,
        sockets.master(),
        plan.mounts.clone(),
        plan.memory,
    );
    let master = tokio::select! {
        master = Master::start(master, dialer, &mut registry, &shutdown) => master,
        () = stop.wait() => return Ok(()),
    };
    // From here on, an error must not skip the orderly shutdown.
    let master = match master {
        Ok(master) => master,
        Err(error) => {
            shutdown.finish().await;
            return Err(error.into());
        }
    };
    let served = serve(
        &plan, &sockets, &master, dialer, registry, &shutdown, &mut stop,
    )
    .await;
    master.record_usage().await;
    shutdown.finish().await;
    master.close().await;
    served
}

async fn serve(
    plan: &Plan,
    sockets: &SocketDir,
    master: &Master,
    dialer: &Dialer,
    mut registry: Registry,
    shutdown: &Shutdown,
    stop: &mut StopSignals,
) -> Result<(), Failure> {
    if let Some(webhook) = plan.webhook.clone() {
        let leader = forebay_client::Master::new(dialer, master.address());
        webhook.serve(leader, shutdown).await?;
    }
    master.end_locks().await?;
    let mut unmounted = signal(umount::SIGNAL)?;
    let starting = start(plan, sockets, master, dialer, &mut registry, shutdown);
    let (worker, host, gateway) = tokio::select! {
        started = starting => started?,
        () = stop.wait() => return Ok(()),
    };
    if let Some(listen) = plan.http {
        let serving = shutdown.clone();
        let readiness: http::Readiness =
            Arc::new(move || serving.has_begun().then(|| "stopping".to_owned()));
        http::serve(listen, Arc::new(registry), readiness, shutdown).await?;
    }
    let mut endpoint = String::new();
    if let Some(gateway) = &gateway {
        endpoint = format!("http://{}", gateway.address());
        let key = gateway.key().map_or_default(KeyFile::variables);
        // If the reader is gone, it keeps running.
        let _ = writeln!(io::stdout(), "{key}AWS_ENDPOINT_URL_S3={endpoint}");
    }
    summary::print(plan);
    if let Some(background) = &plan.background {
        background.redirect_output(&plan.data_dir);
    }
    print_ready(
        &plan
            .mount_point
            .as_ref()
            .map_or(endpoint, |at| at.display().to_string()),
    );
    let mut stopped = tokio::select! {
        stopped = stop.wait_or(shutdown) => stopped,
        Some(()) = OptionFuture::from(host.as_ref().map(FuseHost::ended)) => {
            tracing::info!("another process unmounted the file system");
            Ok(())
        }
        _ = unmounted.recv() => Ok(()),
    };
    if let Some(gateway) = &gateway {
        tokio::select! {
            () = gateway.drain() => {}
            () = stop.wait() => {}
        }
    }
    let Some(host) = host else { return stopped };
    if stopped.is_ok() {
        finish_renames(plan, &host, stop).await;
        stopped = finish_write_back(plan, &host, stop).await;
        worker.collect().await;
    }
    host.unmount().await?;
    stopped
}

/// Waits until the under stores have followed the renames of directories. The next signal leaves that to the next start.
async fn finish_renames(plan: &Plan, host: &FuseHost, stop: &mut StopSignals) {
    let namespace = host.fs().namespace();
    let mut renamed = pin!(async {
        for mount in plan.mounts.iter().filter(|mount| mount.is_writable()) {
            let top = namespace.resolve(&mount.path.clone().into()).await?;
            namespace.await_renames(top.attr.ino).await?;
        }
        forebay_client::Result::Ok(())
    });
    let waited = async {
        if let Ok(renamed) = timeout(Duration::from_secs(1), &mut renamed).await {
            return renamed.is_ok();
        }
        tracing::info!(
            "renaming a directory in the under store; interrupt again to leave it to the next start"
        );
        renamed.await.is_ok()
    };
    let is_done = tokio::select! {
        is_done = waited => is_done,
        () = stop.wait() => false,
    };
    if !is_done {
        tracing::warn!(
            "the under store has not finished renaming a directory: the next start goes on with it"
        );
    }
}

/// Stores what programs have written to mounts with `write=back`. The next signal leaves that to the next start.
/// Fails if something is left, because a script may delete the cache after a success.
async fn finish_write_back(
    plan: &Plan,
    host: &FuseHost,
    stop: &mut StopSignals,
) -> Result<(), Failure> {
    let volume = host.fs().volume();
    // What is open is in the cache then, too.
    volume.save_all().await;
    let mut flushed = pin!(async {
        for mount in plan.mounts.iter().filter(|mount| mount.is_writable()) {
            let top = host
                .fs()
                .namespace()
                .resolve(&mount.path.clone().into())
                .await?;
            volume.flush(top.attr.ino).await?;
        }
        forebay_client::Result::Ok(())
    });
    let waited = async {
        if let Ok(flushed) = timeout(Duration::from_secs(1), &mut flushed).await {
            return flushed;
        }
        tracing::info!("storing what was written; interrupt again to leave it to the next start");
        flushed.await
    };
    let why = tokio::select! {
        flushed = waited => match flushed {
            Ok(()) if volume.dirty_files() == 0 => return Ok(()),
            Ok(()) => "the masters refuse a file".to_owned(),
            Err(error) => error.message,
        },
        () = stop.wait() => "interrupted".to_owned(),
    };
    Err(Failure::run(format!(
        "the under store lacks some of what was written ({why}): keep the cache, and start the same mount again to store it"
    )))
}

async fn start(
    plan: &Plan,
    sockets: &SocketDir,
    master: &Master,
    dialer: &Dialer,
    registry: &mut Registry,
    shutdown: &Shutdown,
) -> Result<(Worker, Option<FuseHost>, Option<Gateway>), Failure> {
    master.configured().await;
    for mount in &plan.mounts {
        await_frozen(
            &forebay_client::Master::new(dialer, master.address()),
            mount,
        )
        .await?;
    }
    if plan
        .mounts
        .iter()
        .any(forebay_types::MountSpec::has_dirty_files)
    {
        let leader = forebay_client::Master::new(dialer, master.address());
        if upgrade::levels(&leader).await?.level < forebay_types::Level::OUTBOX.0 {
            upgrade::finish(&leader).await?;
        }
    }
    let quarter = plan.memory / 4;
    let worker = WorkerConfig {
        data_dir: plan.data_dir.join("worker"),
        master: master.address().into(),
        listen: Address::Unix(sockets.worker()),
        advertise: None,
        socket: None,
        http: None,
        revision: None,
        takeover_seconds: None,
        tiers: plan.tiers.clone(),
        eviction: plan.eviction,
        scrub: plan.scrub.clone(),
        high_watermark: 0.95,
        low_watermark: 0.90,
        seal_key: None,
        insecure: false,
        tls: None,
        memory: ByteSize(2 * quarter),
    };
    let worker = Worker::start(worker, dialer, registry, shutdown).await?;
    caches::record(plan, sockets.master());
    let mut gateway = None;
    if let Some(listen) = plan.s3 {
        let config = GatewayConfig {
            listen,
            master: master.address().into(),
            worker_socket: None,
            key_file: Some(plan.data_dir.join("s3.env")),
            https: None,
            http: None,
            memory: ByteSize(plan.memory),
            tls: None,
        };
        let local = Some(NodeWorker::InProcess(worker.local()));
        gateway = Some(Gateway::start(config, local, dialer, registry, shutdown).await?);
    }
    let Some(mount_point) = plan.mount_point.clone() else {
        return Ok((worker, None, gateway));
    };
    let host = FuseConfig {
        mount_point,
        master: master.address().into(),
        spread_reads: false,
        worker_socket: None,
        http: None,
        allow_other: plan.allow_other,
        writable: plan
            .mounts
            .iter()
            .any(|mount| mount.is_writable() || mount.is_scratch()),
        passthrough: true,
        keep_cores_awake: plan.keep_cores_awake,
        tls: None,
        memory: ByteSize(quarter),
    };
    let host = FuseHost::start(host, Some(worker.local()), dialer, registry, shutdown).await?;
    Ok((worker, Some(host), gateway))
}
