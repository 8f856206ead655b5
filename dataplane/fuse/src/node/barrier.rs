//! A pod starts when the cluster has a worker, or its node if it may write. It ends when the under store has what was closed in its volume.
//! Files that are closed meanwhile do not count, so a busy writer delays nobody for ever.

use crate::{fs::Fs, kernel::backing::BackingFile};
use forebay_client::SocketWorker;
use forebay_proto::v1::AwaitRequest;
use forebay_types::Code;
use forebay_vfs::now_ns;
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Status;

/// How long a call waits. The kubelet reports the error, and calls again.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long it waits for a worker, which may be starting. Shorter, because people wait for the reason.
const WORKER: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Barrier {
    fs: Arc<Fs<BackingFile>>,
    worker: Option<Arc<SocketWorker>>,
    /// For each ending pod, the time of its first call.
    ending: Mutex<HashMap<String, i64>>,
}

impl Barrier {
    pub(super) fn new(fs: Arc<Fs<BackingFile>>, worker: Option<Arc<SocketWorker>>) -> Arc<Barrier> {
        Arc::new(Barrier {
            fs,
            worker,
            ending: Mutex::default(),
        })
    }

    pub(super) async fn await_worker(&self, writes: bool) -> Result<(), Status> {
        let deadline = Instant::now() + WORKER;
        while !self.worker.as_ref().is_some_and(|it| it.is_connected()) {
            // Without masters, a reader may still find what it needs.
            if !writes && timeout(INTERVAL, self.fs.vfs.lacks_workers()).await != Ok(true) {
                break;
            }
            if Instant::now() >= deadline {
                return Err(if writes {
                    Status::failed_precondition("no worker runs on this node")
                } else {
                    Status::unavailable(
                        "the CacheCluster has no worker yet: see 'kubectl describe cachecluster'",
                    )
                });
            }
            sleep(INTERVAL).await;
        }
        Ok(())
    }

    pub(super) async fn await_uploads(&self, pod: AwaitRequest) -> Result<(), Status> {
        let ended = *self
            .ending
            .lock()
            .entry(pod.target.clone())
            .or_insert_with(now_ns);
        let deadline = Instant::now() + PATIENCE;
        while let Some(dirty) = self.fs.volume().dirty(ended) {
            if Instant::now() >= deadline {
                return Err(Status::unavailable(dirty.to_string()));
            }
            sleep(INTERVAL).await;
        }
        if self.fs.is_writable() {
            let late = |_| Status::unavailable("the under store is still getting what was written");
            timeout_at(deadline, self.flush(&pod.sub_path))
                .await
                .map_err(late)??;
        }
        self.ending.lock().remove(&pod.target);
        Ok(())
    }

    /// Without masters, the workers go on holding the files.
    async fn flush(&self, sub_path: &str) -> Result<(), Status> {
        let namespace = self.fs.namespace();
        let path = format!("{}/{sub_path}", self.fs.root());
        let names: Vec<_> = path.split('/').filter(|name| !name.is_empty()).collect();
        let flush = async {
            let top = namespace
                .resolve(&format!("/{}", names.join("/")).into())
                .await?;
            namespace.flush_write_back(top.attr.ino).await
        };
        let flushed = tokio::select! {
            flushed = flush => flushed,
            () = namespace.cut_off_changed(false) => Ok(()),
        };
        match flushed {
            Err(error) if matches!(error.code, Code::Unavailable | Code::Internal) => {
                Err(Status::unavailable(error.message))
            }
            // The directory is gone, or the node may no longer ask.
            _ => Ok(()),
        }
    }
}
