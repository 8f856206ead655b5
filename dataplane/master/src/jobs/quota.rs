//! Counts the bytes in directories that have a quota. FUSE hosts enforce it (decision 22).

use super::walk::{Filter, Found, Unlisted, walk};
use crate::{
    error::Result,
    namespace::{
        single_flight::{Join, SingleFlight},
        tree::Namespace,
    },
};
use bytes::Bytes;
use forebay_proto::v1;
use forebay_service::Shutdown;
use forebay_types::{Code, MountId};
use futures::FutureExt as _;
use quick_cache::sync::Cache;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};

/// The pause between two counts of a directory, as a multiple of the duration of the first …
const PAUSE_FACTOR: u32 = 4;
/// … and at most.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Directories whose pause is remembered.
const REMEMBERED: usize = 1_024;

/// Concurrent requests share a count, and pauses limit the load that writers at their quota cause.
pub(crate) struct QuotaCounter {
    namespace: Namespace,
    /// By path.
    running: Arc<SingleFlight<String, u64>>,
    paused_until: Arc<Cache<String, Instant>>,
}

impl QuotaCounter {
    pub(crate) fn new(namespace: Namespace, shutdown: &Shutdown) -> QuotaCounter {
        QuotaCounter {
            namespace,
            running: SingleFlight::new(shutdown.clone()),
            paused_until: Arc::new(Cache::new(REMEMBERED)),
        }
    }

    /// All quotas of a mount, with the present usage if they apply to `key`.
    pub(crate) async fn quotas(&self, mount: MountId, key: &[u8]) -> Result<Vec<v1::Quota>> {
        let Some(mount) = self.namespace.meta().mount(mount) else {
            return Ok(Vec::new());
        };
        let mut quotas = Vec::new();
        for (prefix, limit) in mount.spec.quotas().limits() {
            let used = if key.starts_with(prefix.as_bytes()) {
                Some(self.used(format!("{}/{prefix}", mount.spec.path)).await?)
            } else {
                None
            };
            let prefix = Bytes::copy_from_slice(prefix.as_bytes());
            quotas.push(v1::Quota {
                prefix,
                limit,
                used,
            });
        }
        Ok(quotas)
    }

    async fn used(&self, path: String) -> Result<u64> {
        let (namespace, paused_until) = (self.namespace.clone(), self.paused_until.clone());
        let counted = self.running.join(path.clone(), Join::fresh(), move |_| {
            async move {
                if let Some(end) = paused_until.get(&path) {
                    sleep_until(end).await;
                }
                let started = Instant::now();
                let bytes = count(namespace, &path).await;
                let pause = (started.elapsed() * PAUSE_FACTOR).min(MAX_PAUSE);
                paused_until.insert(path, Instant::now() + pause);
                bytes
            }
            .boxed()
        });
        counted.result().await
    }
}

/// The total size of the files below a path. Directories that cannot be listed count as empty: an
/// error would suspend the quota for all others.
async fn count(namespace: Namespace, path: &str) -> Result<u64> {
    let start = match namespace.resolve(path.as_bytes()).await {
        Err(error) if error.code == Code::NotFound => return Ok(0),
        start => start?,
    };
    let (out, mut found) = mpsc::channel(16);
    let sum = async {
        let mut bytes = 0;
        while let Some(found) = found.recv().await {
            if let Found::Files(files) = found {
                bytes = files
                    .iter()
                    .map(|file| file.size)
                    .fold(bytes, u64::saturating_add);
            }
        }
        bytes
    };
    let walking = walk(namespace, start, Filter::default(), Unlisted::LoadOnce, out);
    Ok(tokio::join!(walking, sum).1)
}
