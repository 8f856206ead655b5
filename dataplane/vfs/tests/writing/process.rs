//! A process of the cluster, as a runtime that can be killed.

use forebay_service::Shutdown;
use std::time::Duration;
use tokio::runtime::{Builder, Handle, Runtime};

const THREADS: usize = 2;

pub(crate) struct Process {
    runtime: Option<Runtime>,
    pub(crate) handle: Handle,
    pub(crate) shutdown: Shutdown,
}

impl Process {
    pub(crate) fn new(name: &str) -> Process {
        let runtime = Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name(name)
            .enable_all()
            .build()
            .unwrap();
        Process {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
            shutdown: Shutdown::new(),
        }
    }

    /// Lets no task run for a while, as `SIGSTOP` would.
    pub(crate) async fn stall(&self, time: Duration) {
        let block = |_| self.handle.spawn(async move { std::thread::sleep(time) });
        futures::future::join_all((0..THREADS).map(block)).await;
    }

    /// Drops each task where it waits. Only then do the threads outside of the runtime learn of the end.
    pub(crate) async fn kill(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            let end = move || runtime.shutdown_timeout(Duration::from_secs(10));
            tokio::task::spawn_blocking(end).await.unwrap();
        }
        self.shutdown.begin();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.shutdown.begin();
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
