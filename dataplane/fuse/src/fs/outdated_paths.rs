//! Keeps an `open` from following a name that another node has changed before the call.
//!
//! The kernel caches names, and learns of their changes a moment after this process. An `open` that may have come by such a
//! name gets `ESTALE`. The kernel then looks the whole path up again, but only once, so the second attempt always passes.

use super::{
    failure::{Result, stale},
    file_system::{Found, Fs},
};
use crate::inodes::Backing;
use forebay_client::sharing;
use forebay_types::Ino;
use quick_cache::sync::Cache;
use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// Threads whose last step is remembered, and for how long.
const THREADS: usize = 4_096;
const GAP: Duration = Duration::from_secs(2);

/// What a thread has done on its way to an `open`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// It has got `ESTALE`, so its next request is of a second attempt.
    Refused,
    /// It has looked this node up, after this process had caught up.
    LookedUp(Ino),
}

pub(super) struct Paths {
    /// Other nodes can change what the mount shows.
    is_shared: AtomicBool,
    steps: Cache<u32, (Step, Instant)>,
}

impl Default for Paths {
    fn default() -> Paths {
        Paths {
            is_shared: AtomicBool::new(false),
            steps: Cache::new(THREADS),
        }
    }
}

impl Paths {
    fn take(&self, thread: u32) -> Option<Step> {
        let (_, (step, at)) = self.steps.remove(&thread)?;
        (at.elapsed() < GAP).then_some(step)
    }

    /// A thread that cannot be seen has the number 0, and its second attempt could not be recognized.
    fn note(&self, thread: u32, step: Step) -> bool {
        if thread != 0 {
            self.steps.insert(thread, (step, Instant::now()));
        }
        thread != 0
    }
}

impl<B: Backing> Fs<B> {
    /// To be called before the first request. In doubt, other nodes count as writers.
    pub(crate) async fn find_writers(&self) {
        let ask = async {
            let dir = self.nearest_directory().await.ok()??;
            sharing(self.namespace().master(), dir, true).await.ok()
        };
        let is_shared = self.is_writable() || ask.await.is_none_or(|it| it.is_writable);
        self.paths.is_shared.store(is_shared, Relaxed);
    }

    /// Whether other nodes can change what the mount shows.
    pub(crate) fn is_shared(&self) -> bool {
        self.paths.is_shared.load(Relaxed)
    }

    /// To be called before a directory is read. Returns whether other nodes are changing it.
    pub(super) async fn follow_writers(&self, dir: Ino) -> bool {
        self.is_shared() && self.volume().follow_writers(|| Some(dir)).await
    }

    /// Notes the answer to a lookup. That never gets `ESTALE`, because the kernel would not repeat a `mkdir`.
    pub(super) fn note_lookup(&self, thread: u32, found: Option<Found>) {
        if !self.is_shared() {
            return;
        }
        let is_second = self.paths.take(thread) == Some(Step::Refused);
        let step = match found {
            Some(_) if is_second => Step::Refused,
            Some(found) if found.is_fresh => Step::LookedUp(found.attr.ino),
            _ => return,
        };
        self.paths.note(thread, step);
    }

    /// Fails with `ESTALE` if the path by which a thread opens a node may lead elsewhere by now.
    pub(crate) async fn check_path(&self, thread: u32, node: Ino) -> Result<()> {
        if !self.is_shared() {
            return Ok(());
        }
        let step = self.paths.take(thread);
        if step == Some(Step::Refused) || self.second_opens.has(thread) {
            return Ok(());
        }
        let dir = || match self.looked_up(node) {
            Some((dir, _)) => Some(dir),
            None => self.namespace().directory_of(self.inode_of(node).ok()?),
        };
        let is_outdated =
            step != Some(Step::LookedUp(node)) && self.volume().follow_writers(dir).await;
        if is_outdated {
            self.inodes().forget(node);
        }
        let needs_other_node = self.needs_other_node(node).await;
        if is_outdated || needs_other_node || self.volume().has_directory_just_moved() {
            return self.refuse(thread, node);
        }
        Ok(())
    }

    /// As [`Fs::check_path`] for a directory, whose listing catches up by itself.
    pub(crate) fn check_directory_path(&self, thread: u32, node: Ino) -> Result<()> {
        let is_first = self.is_shared() && self.paths.take(thread) != Some(Step::Refused);
        if is_first && self.volume().has_directory_just_moved() {
            return self.refuse(thread, node);
        }
        Ok(())
    }

    fn refuse(&self, thread: u32, node: Ino) -> Result<()> {
        if self.paths.note(thread, Step::Refused) {
            return Err(stale(node));
        }
        Ok(())
    }
}
