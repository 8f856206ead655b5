//! Lets pods wait for dirty files: a pod starts after the under store has what other pods have closed, and ends after it
//! has what the pod itself has closed. Files that are closed meanwhile do not count, so a busy writer delays nobody for ever.
//! A pod that may write also waits for the worker of its node.

use crate::{fs::Fs, kernel::backing::BackingFile};
use forebay_client::SocketWorker;
use forebay_proto::v1::{AwaitRequest, DirtyRequest};
use forebay_vfs::now_ns;
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Status;

/// How long a call waits. The kubelet reports the error, and calls again.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long it waits for a worker, which may be starting. Shorter, because people wait for the reason.
const WORKER: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Barrier {
    fs: Arc<Fs<BackingFile>>,
    worker: Option<Arc<SocketWorker>>,
    /// For each starting pod, the time of the newest file that it waits for, by the clocks of the workers.
    starting: Mutex<HashMap<String, i64>>,
    /// For each ending pod, the time of its first call.
    ending: Mutex<HashMap<String, i64>>,
}

impl Barrier {
    pub(super) fn new(fs: Arc<Fs<BackingFile>>, worker: Option<Arc<SocketWorker>>) -> Arc<Barrier> {
        Arc::new(Barrier {
            fs,
            worker,
            starting: Mutex::default(),
            ending: Mutex::default(),
        })
    }

    pub(super) async fn await_writers(&self, pod: AwaitRequest) -> Result<(), Status> {
        let (namespace, deadline) = (self.fs.namespace(), Instant::now() + PATIENCE);
        if pod.writes {
            self.await_worker().await?;
        }
        let path = format!("{}/{}", self.fs.root(), pod.sub_path);
        let names: Vec<_> = path.split('/').filter(|name| !name.is_empty()).collect();
        let path = format!("/{}", names.join("/"));
        loop {
            let fresh = !self.starting.lock().contains_key(&pod.target);
            let ask = namespace.dirty(DirtyRequest {
                path: path.clone().into(),
                fresh,
            });
            let answer = tokio::select! {
                answer = timeout_at(deadline + INTERVAL * 4, ask) => answer,
                // Readers start without masters, and see the last known state.
                () = namespace.cut_off_changed(false), if fresh && !self.fs.is_writable() => return Ok(()),
            };
            let answer = answer.map_err(|_| Status::unavailable("the masters do not answer"))?;
            let dirty = answer.map_err(|error| Status::unavailable(error.message))?;
            let dirty = dirty.filter(|dirty| {
                dirty.oldest_ns
                    <= *self
                        .starting
                        .lock()
                        .entry(pod.target.clone())
                        .or_insert(dirty.newest_ns)
            });
            match dirty {
                None => break,
                Some(dirty) if Instant::now() >= deadline => {
                    return Err(Status::unavailable(format!(
                        "waiting for what other pods have written: {dirty}"
                    )));
                }
                Some(_) => sleep(INTERVAL).await,
            }
        }
        self.starting.lock().remove(&pod.target);
        Ok(())
    }

    async fn await_worker(&self) -> Result<(), Status> {
        let deadline = Instant::now() + WORKER;
        while !self
            .worker
            .as_ref()
            .is_some_and(|worker| worker.is_connected())
        {
            if Instant::now() >= deadline {
                return Err(Status::failed_precondition("no worker runs on this node"));
            }
            sleep(INTERVAL).await;
        }
        Ok(())
    }

    pub(super) async fn await_uploads(&self, pod: AwaitRequest) -> Result<(), Status> {
        self.starting.lock().remove(&pod.target);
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
        self.ending.lock().remove(&pod.target);
        Ok(())
    }
}
