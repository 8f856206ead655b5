//! Counts the bytes in directories that have a quota. FUSE hosts enforce it (`docs/internals/writing.md`).

use super::walk::{Filter, Found, Unlisted, walk};
use crate::{
    error::Result,
    single_flight::{self, Join, SingleFlight},
    tree::Namespace,
};
use bytes::Bytes;
use forebay_proto::v1;
use forebay_service::Shutdown;
use forebay_types::{Code, MountId, policy::is_within};
use futures::FutureExt as _;
use quick_cache::sync::Cache;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout_at},
};

/// The pause between two counts of a directory, as a multiple of the duration of the first …
const PAUSE_FACTOR: u32 = 4;
/// … and at most.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// After this time the last count is the answer: a write waits for 10 s.
const PATIENCE: Duration = Duration::from_secs(8);
/// How long a count is reused, as a multiple of its duration.
const REUSE_FACTOR: u32 = 20;
/// Directories whose last count is remembered.
const REMEMBERED: usize = 1_024;

/// A mount, and the absolute path of a directory in it.
type Directory = (MountId, String);

#[derive(Clone, Copy)]
struct Count {
    bytes: u64,
    ended: Instant,
    took: Duration,
}

/// A directory with a quota, in bytes.
pub(crate) struct Room {
    pub path: String,
    pub limit: u64,
    pub free: u64,
}

/// Concurrent requests share a count, and pauses limit the load that writers at their quota cause.
pub struct QuotaCounter {
    namespace: Namespace,
    running: SingleFlight<Directory, u64>,
    last: Arc<Cache<Directory, Count>>,
}

impl QuotaCounter {
    pub fn new(namespace: Namespace, shutdown: &Shutdown) -> QuotaCounter {
        QuotaCounter {
            namespace,
            running: single_flight::owned_by(shutdown),
            last: Arc::new(Cache::new(REMEMBERED)),
        }
    }

    /// The quotas of a mount whose prefixes the caller may see, with the usage that the request asks for.
    pub async fn quotas(
        &self,
        request: v1::QuotasRequest,
        is_visible: impl Fn(&str) -> bool,
    ) -> Result<Vec<v1::Quota>> {
        let id = MountId(request.mount);
        let Some(mount) = self.namespace.meta().mount(id) else {
            return Ok(Vec::new());
        };
        let mut quotas = Vec::new();
        let deadline = Instant::now() + PATIENCE;
        for (prefix, limit) in mount.spec.quotas().limits() {
            if !is_visible(prefix) {
                continue;
            }
            let directory = (id, format!("{}/{prefix}", mount.spec.path));
            let prefix = Bytes::copy_from_slice(prefix.as_bytes());
            let mut quota = v1::Quota {
                prefix,
                limit,
                ..v1::Quota::default()
            };
            let is_recount = request.recount.contains(&quota.prefix);
            if is_recount || request.recount.is_empty() && request.key.starts_with(&quota.prefix) {
                let is_recent = self
                    .last
                    .get(&directory)
                    .is_some_and(|last| last.ended.elapsed() < last.took * REUSE_FACTOR);
                if is_recount || request.is_first || !is_recent {
                    // Objects may have been deleted in the under store. A late count goes on.
                    let unlisted = if is_recount {
                        Unlisted::Load
                    } else {
                        Unlisted::LoadOnce
                    };
                    quota.used = timeout_at(deadline, self.used(directory.clone(), unlisted))
                        .await
                        .ok()
                        .transpose()?;
                }
                if quota.used.is_none() {
                    self.use_last(&mut quota, &directory);
                }
            }
            quotas.push(quota);
        }
        Ok(quotas)
    }

    /// Before the first count has ended, only the usage of a whole mount is known, as far as it was listed.
    fn use_last(&self, quota: &mut v1::Quota, directory: &Directory) {
        let last = self.last.get(directory);
        let known = self
            .namespace
            .meta()
            .usage(directory.0)
            .filter(|_| quota.prefix.is_empty())
            .map_or(0, |usage| usage.bytes);
        (quota.used, quota.is_cached) = (Some(last.map_or(known, |last| last.bytes)), true);
        quota.age_ms = last.map(|last| (last.ended.elapsed() + last.took).as_millis() as u64);
    }

    /// The quotas above and below a path, as they are now.
    pub(crate) async fn rooms_around(&self, around: &[u8]) -> Result<Vec<Room>> {
        let mut rooms = Vec::new();
        let mounts = self.namespace.meta().mounts();
        let above = mounts
            .iter()
            .map(|(_, mount)| &mount.spec.path)
            .filter(|path| is_within(around, path.as_bytes()));
        let nearest = above.map(String::len).max().unwrap_or(0);
        for (id, mount) in &mounts {
            for (prefix, limit) in mount.spec.quotas().limits() {
                let directory = format!("{}/{prefix}", mount.spec.path);
                let path = format!("/{}", directory.trim_matches('/'));
                let overlaps =
                    is_within(around, path.as_bytes()) || is_within(path.as_bytes(), around);
                if overlaps && mount.spec.path.len() >= nearest {
                    let free = limit
                        .saturating_sub(self.used((*id, directory), Unlisted::LoadOnce).await?);
                    rooms.push(Room { path, limit, free });
                }
            }
        }
        Ok(rooms)
    }

    /// The result of a count that starts after the call.
    async fn used(&self, directory: Directory, unlisted: Unlisted) -> Result<u64> {
        let namespace = self.namespace.clone();
        let last = self.last.clone();
        let counted = self
            .running
            .join(directory.clone(), Join::fresh(), move |_| {
                async move {
                    if let Some(last) = last.get(&directory) {
                        sleep_until(last.ended + (last.took * PAUSE_FACTOR).min(MAX_PAUSE)).await;
                    }
                    let started = Instant::now();
                    let bytes = count(namespace, &directory, unlisted).await?;
                    let ended = Instant::now();
                    let took = started.elapsed();
                    last.insert(directory, Count { bytes, ended, took });
                    Ok(bytes)
                }
                .boxed()
            });
        counted.result().await
    }
}

/// The total size of the files below a path. Directories that cannot be listed count as empty: an
/// error would suspend the quota for all others.
async fn count(namespace: Namespace, (mount, path): &Directory, unlisted: Unlisted) -> Result<u64> {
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
    let walking = walk(namespace, start, Filter::within(*mount), unlisted, out);
    Ok(tokio::join!(walking, sum).1)
}
