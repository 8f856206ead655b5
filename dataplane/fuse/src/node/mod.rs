//! The FUSE host of a node: volumes of any number of clusters, each a mount of its own, in one process.
//!
//! Volumes of one cluster share its metadata cache, its session and its read-ahead. Clients attach and detach volumes
//! over gRPC on a Unix socket (`FuseHost` of `forebay-proto`); they remember what is attached, this process does not.

mod barrier;
mod cluster;
mod context;
mod handover;
mod service;
mod slot;
mod turn;
mod volume;
mod volumes;

use crate::{
    fs::{saves, usage},
    host::guard_cpu_latency,
    keeper::KeeperClient,
    kernel::{cpu_latency::CpuLatencyGuard, features::KernelFeatures},
    metrics::Metrics,
    mounter::Mounter,
};
use cluster::Clusters;
use context::NodeContext;
use forebay_config::NodeConfig;
use forebay_proto::v1::fuse_host_server::FuseHostServer;
use forebay_rpc::{Dialer, Server};
use forebay_service::{Shutdown, http::Readiness};
use futures::{FutureExt as _, future::BoxFuture};
use prometheus_client::registry::Registry;
use service::Service;
use std::{fs::File, path::Path, sync::Arc, time::Duration};
use tokio::time::sleep;
use tonic::service::Routes;
use volumes::Volumes;

/// How often a process that should end checks whether a volume is still mounted.
const UNUSED: Duration = Duration::from_secs(1);

/// How long shutdown waits for volumes that are being attached or detached.
const LAST_ANSWERS: Duration = Duration::from_secs(10);

/// The FUSE host of a node.
pub struct NodeHost {
    volumes: Volumes,
    /// Locked: only one process serves the volumes of this node.
    _turn: File,
}

impl NodeHost {
    /// Takes over the volumes of a predecessor, then serves on the socket of `config`.
    pub fn start<'a>(
        config: &'a NodeConfig,
        dialer: &'a Dialer,
        registry: &'a mut Registry,
        shutdown: &'a Shutdown,
    ) -> BoxFuture<'a, anyhow::Result<NodeHost>> {
        // Compiled here, not again in every program.
        async move {
            let turn = turn::take(config, dialer).await?;
            let metrics = Metrics::register(registry);
            let mounter = match &config.mounter {
                Some(socket) => Mounter::delegate(socket).await?,
                None => Mounter::Own,
            };
            let kernel = detect_features(&mounter, &config.socket.with_extension("kernel"));
            metrics.set_kernel_features(kernel);
            let cpu_latency = Arc::new(CpuLatencyGuard::default());
            if config.keep_cores_awake {
                guard_cpu_latency(cpu_latency.clone(), mounter.clone(), shutdown);
            }
            let volumes = Volumes::new(NodeContext {
                mounter,
                clusters: Clusters::new(dialer, config.memory.0, shutdown.part()),
                passthrough: config.passthrough,
                metrics,
                cpu_latency,
                keeper: config.keeper.as_deref().map(KeeperClient::new),
                shutdown: shutdown.clone(),
            });
            volumes.take_over_all().await;
            if let Some(keeper) = &volumes.context().keeper {
                shutdown.spawn(
                    keeper
                        .clone()
                        .follow(volumes.context().metrics.keeper_version.clone()),
                );
            }
            let service = FuseHostServer::new(Service(volumes.clone()));
            Server::take_over(&config.socket)?.serve(Routes::new(service), LAST_ANSWERS, shutdown);
            Ok(NodeHost {
                volumes,
                _turn: turn,
            })
        }
        .boxed()
    }

    /// Says why this process is not ready: it has declined a volume. That stops a rollout.
    pub fn readiness(&self) -> Readiness {
        let volumes = self.volumes.clone();
        Arc::new(move || volumes.declined())
    }

    /// Whether it serves a volume.
    pub fn has_volumes(&self) -> bool {
        self.volumes.any()
    }

    /// Whether the volumes wait for a successor when this process ends.
    pub fn outlives_process(&self) -> bool {
        self.volumes.context().keeper.is_some()
    }

    /// Resolves when this process may end without an error for any reader: a successor can take over its
    /// volumes, or there is none.
    pub async fn may_end(&self) {
        let Some(keeper) = &self.volumes.context().keeper else {
            return;
        };
        if !self.volumes.any() {
            return;
        }
        tokio::select! {
            () = keeper.may_end() => {}
            () = self.unused() => {}
        }
    }

    /// Answers what only this process can answer before it ends. It saves no file while the result lives.
    pub async fn settle(&self) -> impl Sized + use<> {
        let ended = saves::end_all().await;
        usage::all_answered().await;
        ended
    }

    /// Resolves when no volume is mounted.
    async fn unused(&self) {
        while self.volumes.any() {
            sleep(UNUSED).await;
        }
    }

    /// Ends all volumes.
    pub async fn close(&self) {
        self.volumes.close().await;
    }
}

fn detect_features(mounter: &Mounter, at: &Path) -> KernelFeatures {
    match mounter.features(at) {
        Ok(kernel) => {
            let KernelFeatures {
                passthrough,
                takeover,
                invalidation,
            } = kernel;
            tracing::info!(passthrough, takeover, invalidation, "FUSE of this kernel");
            kernel
        }
        Err(error) => {
            tracing::warn!(%error, "cannot detect the FUSE features of the kernel");
            KernelFeatures::default()
        }
    }
}
