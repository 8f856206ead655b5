//! Lets stores follow the tree.
//!
//! An operation changes the tree and the outbox in one commit. [`plan`] says which rows are due, and the [`sender`] gives
//! each key one request at a time. Changes that go to the store first [`flush`] their keys.

pub mod flush;
mod plan;
mod refused;
mod sender;

use super::{key_locks::Subtree, run::Runner};
use crate::conflicts::Conflicts;
use crate::{
    error::{Error, Result},
    ports::Journal,
    start::Start,
    sync::Sync,
};
use bytes::Bytes;
use forebay_meta::Meta;
use forebay_types::{Code, Level, MountId, Quotas, ScratchContent};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// Rows of a mount beyond which its writers wait.
const MAX_ROWS: usize = 200_000;
/// How long a call waits for rows before its client has to repeat it.
const PATIENCE: Duration = Duration::from_secs(5);
/// How many surprises are remembered, and for how long.
const SURPRISES: usize = 1_000;
const REMEMBERED: Duration = Duration::from_hours(1);

type Key = (MountId, Bytes);

pub struct Outbox {
    meta: Arc<Meta>,
    journal: Arc<dyn Journal>,
    sync: Sync,
    runner: Arc<Runner>,
    pub conflicts: Arc<Conflicts>,
    state: Mutex<State>,
    /// A mount has got its first rows, or a call has begun to wait.
    woken: Notify,
    /// A request has ended.
    settled: Notify,
}

#[derive(Default)]
struct State {
    /// The mounts that may have rows, and how many they had at the last look.
    mounts: BTreeMap<MountId, Tally>,
    urgent: BTreeMap<Subtree, Urgency>,
    /// The contents of uploads that may have to be repeated.
    unanswered: BTreeMap<Key, ScratchContent>,
    /// The latest first.
    surprises: VecDeque<(Instant, Surprise)>,
}

/// A row that has ended although the store has not got it.
#[derive(Clone)]
pub struct Surprise {
    pub mount: MountId,
    pub key: Bytes,
    pub reason: &'static str,
}

#[derive(Default)]
struct Tally {
    rows: usize,
    /// Counts the operations, so that none is missed while the rows are read.
    changes: u64,
}

/// A call waits for the changes of a subtree up to an index.
#[derive(Clone, Copy)]
struct Urgency {
    index: u64,
    began: Instant,
    until: Instant,
}

/// Whether a key is that of a subtree, or below it.
fn is_within(key: &[u8], subtree: &[u8]) -> bool {
    key.starts_with(subtree) || subtree.strip_suffix(b"/") == Some(key)
}

fn quotas_of(meta: &Meta, mount: MountId) -> Quotas {
    meta.mount(mount).map_or_default(|it| it.spec.quotas())
}

/// Whether changes of a mount go to the tree first.
pub fn is_ahead(meta: &Meta, mount: Option<MountId>) -> bool {
    let mount = mount.and_then(|mount| meta.mount(mount));
    meta.level() >= Level::OUTBOX && mount.is_some_and(|mount| mount.spec.goes_ahead())
}

impl Outbox {
    pub(super) fn start(start: &Start, sync: Sync, runner: Arc<Runner>) -> Result<Arc<Outbox>> {
        let mut state = State::default();
        for (mount, _) in start.meta.mounts() {
            for (key, row) in start.meta.outbox(mount, b"")? {
                state.mounts.entry(mount).or_default().rows += 1;
                if let Some(content) = row.sent.and_then(|sent| sent.held_content()) {
                    state.unanswered.insert((mount, key), content);
                }
            }
        }
        let outbox = Arc::new(Outbox {
            meta: start.meta.clone(),
            journal: start.journal.clone(),
            conflicts: sync.conflicts().clone(),
            sync,
            runner,
            state: Mutex::new(state),
            woken: Notify::new(),
            settled: Notify::new(),
        });
        let sender = outbox.clone();
        start.shutdown.spawn(async move { sender.run().await });
        Ok(outbox)
    }

    /// `Renaming`: the mount has too many rows for another change.
    pub(super) fn require_room(&self, mount: MountId) -> Result<()> {
        let state = self.state.lock();
        if state
            .mounts
            .get(&mount)
            .is_some_and(|it| it.rows >= MAX_ROWS)
        {
            let text = format!("the store has yet to get {MAX_ROWS} earlier changes");
            return Err(Error::new(Code::Renaming, text));
        }
        Ok(())
    }

    /// To be called after each operation that may have written rows.
    pub(super) fn grown(&self, mount: MountId) {
        let mut state = self.state.lock();
        if state.mounts.is_empty() {
            self.woken.notify_one();
        }
        state.mounts.entry(mount).or_default().changes += 1;
    }

    fn remember(&self, (mount, key): &Key, reason: &'static str) {
        let surprise = Surprise {
            mount: *mount,
            key: key.clone(),
            reason,
        };
        let surprises = &mut self.state.lock().surprises;
        surprises.push_front((Instant::now(), surprise));
        surprises.truncate(SURPRISES);
    }

    /// Those that this leader has met lately.
    pub fn surprises(&self) -> Vec<Surprise> {
        let surprises = &mut self.state.lock().surprises;
        surprises.retain(|(at, _)| at.elapsed() < REMEMBERED);
        surprises.iter().map(|(_, it)| it.clone()).collect()
    }

    /// Removes the contents that no worker may delete yet.
    pub fn spare(&self, garbage: &mut Vec<ScratchContent>) {
        let state = self.state.lock();
        let needed: std::collections::BTreeSet<_> = state.unanswered.values().collect();
        garbage.retain(|content| !needed.contains(content));
    }
}
