//! Ends the reading of cached files when the under store denies their mount (`docs/internals/reading.md`).

use super::{
    Sync,
    freshness::{AUTO, LEASE_MAX},
};
use crate::error::Result;
use forebay_types::{Code, FileRef, Ino, MountId, SyncPolicy};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::Instant;

/// What a client may do that is about to open a file.
pub enum Readable {
    /// Open the files of its mount for this long without asking again.
    For(Duration),
    /// Refuse the open, for this reason.
    Denied(String),
}

/// The last probe of a mount that was due, or the last denial.
struct Probe {
    at: Instant,
    denial: Option<String>,
}

#[derive(Default)]
pub(super) struct Probes(Mutex<BTreeMap<MountId, Arc<tokio::sync::Mutex<Probe>>>>);

impl Probes {
    /// The first interval is free, because a store is probed when it is mounted.
    fn of(&self, mount: MountId) -> Arc<tokio::sync::Mutex<Probe>> {
        let first = || {
            let at = Instant::now();
            Arc::new(Probe { at, denial: None }.into())
        };
        self.0.lock().entry(mount).or_insert_with(first).clone()
    }
}

impl Sync {
    /// Probes a mount once in its interval, with the file that is opened then. For an interval after a denial, it probes
    /// each file, because a policy may forbid only some.
    pub async fn readable(&self, ino: Ino) -> Result<Readable> {
        let Some(file) = self.context.meta.file_ref(ino)? else {
            return Ok(Readable::For(Duration::ZERO));
        };
        let interval = match self.context.mounts.policy(Some(file.mount)) {
            None | Some(SyncPolicy::Never) => return Ok(Readable::For(LEASE_MAX)),
            Some(SyncPolicy::Interval(interval)) => interval.max(AUTO[0]),
            Some(SyncPolicy::Auto | SyncPolicy::Always) => AUTO[0],
        };
        let probes = self.probes.of(file.mount);
        let mut last = probes.lock().await;
        let left = interval.saturating_sub(last.at.elapsed());
        let before = last.denial.clone();
        if file.scratch_content().is_some() {
            // A worker holds it. The store has no such key, and some refuse to be asked for it.
            return Ok(Readable::For(if before.is_none() {
                left
            } else {
                Duration::ZERO
            }));
        }
        if left.is_zero() {
            last.denial = self.denial(&file, before).await;
            last.at = Instant::now();
            let denial = last.denial.clone();
            return Ok(denial.map_or(Readable::For(interval), Readable::Denied));
        }
        drop(last);
        if before.is_none() {
            return Ok(Readable::For(left));
        }
        let Some(why) = self.denial(&file, before).await else {
            return Ok(Readable::For(Duration::ZERO));
        };
        *probes.lock().await = Probe {
            at: Instant::now(),
            denial: Some(why.clone()),
        };
        Ok(Readable::Denied(why))
    }

    /// Why the store refuses the first byte of a file. If it gives no verdict, the one from `before` stands.
    async fn denial(&self, file: &FileRef, before: Option<String>) -> Option<String> {
        let probe = async {
            let store = self.context.mounts.store(file.mount)?;
            match store.read(&file.key, 0..1, &file.fingerprint).await {
                Err(error) if error.is_denial => Ok(Some(error.message)),
                Err(error) if error.code != Code::Stale => Err(error.into()),
                _ => Ok(None),
            }
        };
        let verdict = self.ask(file.mount, probe).await;
        verdict.ok().flatten().unwrap_or(before)
    }
}
