//! What is known to fail: unreachable under stores, and directories that could not be listed a moment ago. Reads are
//! answered from the metadata meanwhile, without waiting.

use crate::error::Error;
use forebay_types::{Ino, MountId};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};
use tokio::time::Instant;

/// How long a directory is not compared again after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Failed directories that are remembered.
const FAILED_MAX: usize = 10_000;

/// Directories that could not be compared with their under store, and why.
#[derive(Default)]
pub(super) struct DirectoryFailures(Mutex<HashMap<Ino, (Instant, Error)>>);

impl DirectoryFailures {
    /// Why the last comparison in the directory failed, if that was a moment ago.
    pub(super) fn recent(&self, dir: Ino) -> Option<Error> {
        let failed = self.0.lock();
        let (at, error) = failed.get(&dir)?;
        (at.elapsed() < RETRY_AFTER).then(|| error.clone())
    }

    pub(super) fn record(&self, dir: Ino, error: &Error) {
        let mut failed = self.0.lock();
        if failed.len() >= FAILED_MAX {
            failed.clear();
        }
        failed.insert(dir, (Instant::now(), error.clone()));
    }

    pub(super) fn clear(&self, dir: Ino) {
        self.0.lock().remove(&dir);
    }
}

struct Outage {
    /// Nanoseconds since the Unix epoch.
    since_ns: i64,
    cause: Error,
    /// The store gives no answer at all. Otherwise it is slow or refuses requests, and strict calls still ask it.
    is_silent: bool,
}

/// Mounts whose under store is unreachable.
pub(super) struct Outages {
    mounts: Mutex<BTreeMap<MountId, Outage>>,
    unreachable: Gauge,
}

impl Outages {
    /// `unreachable` counts the mounts.
    pub(super) fn new(unreachable: Gauge) -> Outages {
        Outages {
            mounts: Mutex::default(),
            unreachable,
        }
    }

    /// Why the store of the mount is unreachable, if it is.
    pub(super) fn get(&self, mount: MountId) -> Option<Error> {
        let mounts = self.mounts.lock();
        mounts.get(&mount).map(|outage| outage.cause.clone())
    }

    /// Why not even a strict call should wait for the store of the mount.
    pub(super) fn silence(&self, mount: MountId) -> Option<Error> {
        let mounts = self.mounts.lock();
        let outage = mounts.get(&mount).filter(|outage| outage.is_silent)?;
        Some(outage.cause.clone())
    }

    pub(super) fn set_silent(&self, mount: MountId, is_silent: bool) {
        if let Some(outage) = self.mounts.lock().get_mut(&mount) {
            outage.is_silent = is_silent;
        }
    }

    pub(super) fn since_ns(&self, mount: MountId) -> Option<i64> {
        self.mounts.lock().get(&mount).map(|outage| outage.since_ns)
    }

    /// Returns whether the outage was not known yet.
    pub(super) fn begin(&self, mount: MountId, error: &Error, since_ns: i64) -> bool {
        let mut mounts = self.mounts.lock();
        let known = mounts.contains_key(&mount);
        if !known {
            let outage = Outage {
                since_ns,
                cause: error.clone(),
                is_silent: false,
            };
            mounts.insert(mount, outage);
            self.unreachable.inc();
        }
        !known
    }

    pub(super) fn end(&self, mount: MountId) {
        if self.mounts.lock().remove(&mount).is_some() {
            self.unreachable.dec();
        }
    }
}

impl Drop for Outages {
    fn drop(&mut self) {
        self.unreachable.dec_by(self.mounts.lock().len() as i64);
    }
}
