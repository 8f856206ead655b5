//! Knows which processes have opened a file since they listed a directory of a table (decision 82).
//!
//! An engine does that between the globs of two queries, and the second must not be answered from a listing for the first.

use parking_lot::Mutex;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// Longer than the pause after which the leader ends a walk.
const REMEMBERED: Duration = Duration::from_secs(2);

struct InTable {
    listed: Instant,
    has_opened: bool,
}

/// By process.
#[derive(Default)]
pub(crate) struct TableWalks(Mutex<HashMap<u32, InTable>>);

impl TableWalks {
    /// A process has listed a directory of a table.
    pub(super) fn listed(&self, process: u32) {
        let mut walks = self.0.lock();
        walks.retain(|_, walk| walk.listed.elapsed() < REMEMBERED);
        let listed = Instant::now();
        let has_opened = walks.get(&process).is_some_and(|walk| walk.has_opened);
        walks.insert(process, InTable { listed, has_opened });
    }

    /// A process opens a file. Finding it is slow, so `process` is called only while somebody walks a table.
    pub(super) fn opened(&self, process: impl FnOnce() -> u32) {
        let is_waiting = |walk: &InTable| !walk.has_opened && walk.listed.elapsed() < REMEMBERED;
        if !self.0.lock().values().any(is_waiting) {
            return;
        }
        let process = process();
        if let Some(walk) = self.0.lock().get_mut(&process) {
            walk.has_opened = true;
        }
    }

    /// Whether a process has opened a file since it was last asked about.
    pub(super) fn take_opened(&self, process: u32) -> bool {
        let mut walks = self.0.lock();
        let has_opened = walks.get(&process).is_some_and(|walk| walk.has_opened);
        if has_opened {
            walks.remove(&process);
        }
        has_opened
    }
}
