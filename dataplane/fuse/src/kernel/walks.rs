//! Names the walks of processes, so that the leader can list ahead of them (decision 82).
//!
//! A walk ends when its process opens a file. An engine does that between the globs of two queries, and the second must not
//! be answered from a page that was listed for the first.

use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// Longer than the pause after which the leader ends a walk.
const REMEMBERED: Duration = Duration::from_secs(2);

/// Mounts of a node share their connection to the leader, and so their numbers.
static NEXT: AtomicU64 = AtomicU64::new(1);

/// The number of each process's walk, and the time of its last listing.
#[derive(Default)]
pub(crate) struct Walks(Mutex<HashMap<u32, (u64, Instant)>>);

impl Walks {
    /// The walk in which a process lists a directory; 0 for a process that cannot be seen.
    pub(super) fn of(&self, process: u32) -> u64 {
        if process == 0 {
            return 0;
        }
        let now = Instant::now();
        let mut walks = self.0.lock();
        walks.retain(|other, (_, last)| *other == process || now - *last < REMEMBERED);
        let walk = walks
            .entry(process)
            .or_insert_with(|| (NEXT.fetch_add(1, Relaxed), now));
        walk.1 = now;
        walk.0
    }

    /// A process opens a file. Finding it is slow, so `process` is called only while somebody walks.
    pub(super) fn end(&self, process: impl FnOnce() -> u32) {
        let mut walks = self.0.lock();
        walks.retain(|_, (_, last)| last.elapsed() < REMEMBERED);
        if !walks.is_empty() {
            drop(walks);
            let process = process();
            self.0.lock().remove(&process);
        }
    }
}
