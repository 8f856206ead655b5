//! A master and two nodes, each with a worker and a volume. They talk through sockets, as processes do.

use crate::{
    checker::Outcome,
    kernel::Kernel,
    process::Process,
    program::{Call, Victim},
};
use forebay_config::{MasterConfig, WorkerConfig};
use forebay_master::Master;
use forebay_proto::v1::ProblemsRequest;
use forebay_rpc::Dialer;
use forebay_types::{Address, Code, MountSpec};
use forebay_vfs::{NodeWorker, Vfs};
use forebay_worker::Worker;
use prometheus_client::registry::Registry;
use serde_json::{from_value, json};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use tempfile::TempDir;
use tokio::sync::{Mutex, RwLock};

const MEMORY: u64 = 64 << 20;
/// Longer than leases and notices are awaited.
const STALL: std::time::Duration = std::time::Duration::from_secs(8);

/// A process with what it runs.
struct Running<T> {
    process: Process,
    main: Option<Arc<T>>,
}

impl<T: Send + Sync + 'static> Running<T> {
    async fn start<F: Future<Output = Arc<T>> + Send + 'static>(
        name: &str,
        start: impl FnOnce(forebay_service::Shutdown) -> F,
    ) -> Running<T> {
        let process = Process::new(name);
        let main = process.handle.spawn(start(process.shutdown.clone()));
        Running {
            main: Some(main.await.unwrap()),
            process,
        }
    }

    /// `None`: it was killed meanwhile.
    fn run<R: Send + 'static, F: Future<Output = R> + Send + 'static, W: FnOnce(Arc<T>) -> F>(
        &self,
        work: W,
    ) -> impl Future<Output = Option<R>> + use<T, R, F, W> {
        let task = self.process.handle.spawn(work(self.main.clone().unwrap()));
        async {
            match task.await {
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                ended => ended.ok(),
            }
        }
    }

    async fn kill(&mut self) -> Arc<T> {
        self.process.kill().await;
        self.main.take().unwrap()
    }
}

pub(crate) struct Node {
    dir: PathBuf,
    master: Address,
    host: RwLock<Running<Kernel>>,
    worker: Mutex<Running<Worker>>,
}

pub(crate) struct Cluster {
    pub(crate) nodes: [Node; 2],
    master: Mutex<Running<Master>>,
    config: MasterConfig,
    _dir: TempDir,
}

async fn start_master(config: MasterConfig) -> Running<Master> {
    let start = async |shutdown| {
        let mut registry = Registry::default();
        let master = Master::start(config, &Dialer::new(), &mut registry, &shutdown).await;
        let master = master.unwrap();
        master.configured().await;
        Arc::new(master)
    };
    Running::start("master", start).await
}

async fn kill_master(master: &mut Running<Master>) {
    let killed = Arc::into_inner(master.kill().await);
    // Raft has threads of its own.
    killed.unwrap().close().await;
}

async fn start_worker(dir: &Path, master: &Address) -> Running<Worker> {
    std::fs::create_dir_all(dir).unwrap();
    let config: WorkerConfig = from_value(json!({
        "data_dir": dir.join("data"),
        "master": master.to_string(),
        "listen": Address::Unix(dir.join("worker.sock")).to_string(),
        "socket": dir.join("local.sock"),
        "tiers": [{"medium": "SSD", "dir": dir.join("tier"), "size": "256MiB", "min_free_percent": 0}],
        "takeover_seconds": 2,
        "memory": MEMORY.to_string(),
    }))
    .unwrap();
    let start = async |shutdown| {
        let mut registry = Registry::default();
        let worker = Worker::start(config, &Dialer::new(), &mut registry, &shutdown).await;
        Arc::new(worker.unwrap())
    };
    Running::start("worker", start).await
}

async fn start_host(dir: &Path, master: &Address) -> Running<Kernel> {
    let worker = NodeWorker::Running(dir.join("local.sock"));
    let master = master.clone();
    Running::start("host", async move |shutdown: forebay_service::Shutdown| {
        let dialer = Dialer::new();
        let master = forebay_client::Master::new(&dialer, &master);
        let vfs = Vfs::connect(&dialer, master, worker, MEMORY, shutdown.token());
        let kernel = Kernel::new(vfs.await.unwrap());
        let volume = kernel.volume.clone();
        shutdown.spawn(async move { volume.run().await });
        kernel
    })
    .await
}

impl Node {
    async fn start(dir: PathBuf, master: Address) -> Node {
        Node {
            worker: Mutex::new(start_worker(&dir, &master).await),
            host: RwLock::new(start_host(&dir, &master).await),
            dir,
            master,
        }
    }

    /// Runs work in the FUSE host. `None`: that was killed meanwhile.
    pub(crate) async fn run<R: Send + 'static, F: Future<Output = R> + Send + 'static>(
        &self,
        work: impl FnOnce(Arc<Kernel>) -> F,
    ) -> Option<R> {
        let task = self.host.read().await.run(work);
        task.await
    }

    pub(crate) async fn call(&self, top: String, call: Call) -> Outcome {
        let called = self.run(async move |kernel| kernel.call(&top, &call).await);
        let killed = || Outcome::Unknown(Code::Unavailable, "the FUSE host was killed".to_owned());
        called.await.unwrap_or_else(killed)
    }

    /// Waits until its worker has no dirty file.
    pub(crate) async fn drain(&self) {
        let worker = self.worker.lock().await;
        worker.run(async |worker| worker.drain().await).await;
    }
}

impl Cluster {
    pub(crate) async fn start(mount: MountSpec) -> Cluster {
        let dir = tempfile::tempdir().unwrap();
        let address = Address::Unix(dir.path().join("master.sock"));
        let mut config: MasterConfig = from_value(json!({
            "data_dir": dir.path().join("master"),
            "listen": address.to_string(),
            "memory": MEMORY.to_string(),
        }))
        .unwrap();
        config.mounts = vec![mount];
        let master = Mutex::new(start_master(config.clone()).await);
        let node = |name| Node::start(dir.path().join(name), address.clone());
        Cluster {
            nodes: tokio::join!(node("first"), node("second")).into(),
            master,
            config,
            _dir: dir,
        }
    }

    /// The paths that `forebay fs problems` lists.
    pub(crate) async fn problems(&self) -> Vec<String> {
        let master = forebay_client::Master::new(&Dialer::new(), &self.nodes[0].master);
        let answer = master.admin().problems(ProblemsRequest::default()).await;
        let problems = answer.unwrap().into_inner().problems.into_iter();
        let path = |key| String::from_utf8(Vec::from(key)).unwrap();
        problems.map(|it| path(it.key)).collect()
    }

    pub(crate) async fn stop(mut self) {
        for node in &mut self.nodes {
            node.host.get_mut().kill().await;
            node.worker.get_mut().kill().await;
        }
        kill_master(self.master.get_mut()).await;
    }

    /// Kills the victim, on the first node unless it is the leader, and starts its successor.
    pub(crate) async fn replace(&self, victim: Victim) {
        let node = &self.nodes[0];
        let mut worker = node.worker.lock().await;
        match victim {
            Victim::Leader => {
                let mut master = self.master.lock().await;
                kill_master(&mut master).await;
                *master = start_master(self.config.clone()).await;
            }
            Victim::Stalled => node.host.read().await.process.stall(STALL).await,
            Victim::Worker => {
                worker.kill().await;
                *worker = start_worker(&node.dir, &node.master).await;
            }
            Victim::FuseHost => {
                let mut host = node.host.write().await;
                host.kill().await;
                *host = start_host(&node.dir, &node.master).await;
            }
            Victim::Node => {
                let mut host = node.host.write().await;
                tokio::join!(host.kill(), worker.kill());
                std::fs::rename(&node.dir, node.dir.with_extension("lost")).unwrap();
                *worker = start_worker(&node.dir, &node.master).await;
                *host = start_host(&node.dir, &node.master).await;
            }
        }
    }
}
