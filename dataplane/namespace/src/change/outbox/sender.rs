//! Sends the rows that are due.
//!
//! A row is recorded as sent, then the store gets one conditional request, and then the answer is recorded. So a new leader
//! repeats just the requests without an answer.

use super::{Key, Outbox, is_within, plan, quotas_of};
use crate::{
    error::{Error, Result, blocking},
    paths::segments,
};
use bytes::Bytes;
use forebay_concurrency::Backoff;
use forebay_meta::{Command, OutboxRow, OutboxStep, Sent, Wanted};
use forebay_types::{Code, Ino, MountId, Name};
use futures::{StreamExt as _, stream::FuturesUnordered};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};
use tokio::time::{Instant, sleep, sleep_until};

/// Requests of a mount that are under way.
const PARALLEL: usize = 64;
/// How often the rows are looked at while nothing happens, …
const INTERVAL: Duration = Duration::from_millis(100);
/// … but for at most one part in this many of the time.
const PLANNING_SHARE: u32 = 10;
/// Answers are recorded at multiples of this time, so that they share their commits.
const BEAT_NS: i64 = 25_000_000;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(15));
/// How long another worker may take to offer its copy of a content that is out of reach.
const TAKEOVER: Duration = Duration::from_secs(45);

const OVERTAKEN: &str = "another program has changed it in the under store: its version stays, and any that was written here is a conflict copy";
const SOURCE_GONE: &str =
    "the content that it was to get is changed or lost: the name shows what the under store has";

/// The requests of one mount.
#[derive(Default)]
struct Lane {
    /// Keys with the revisions that are due.
    due: VecDeque<(Bytes, u64)>,
    running: BTreeSet<Bytes>,
    failed: BTreeMap<Bytes, Failures>,
}

/// The failures of a revision in a row.
#[derive(Clone, Copy)]
struct Failures {
    revision: u64,
    count: u32,
    first: Instant,
    last: Instant,
}

impl Lane {
    fn next(&mut self) -> Option<(Bytes, u64)> {
        while self.running.len() < PARALLEL {
            let (key, revision) = self.due.pop_front()?;
            if self.running.insert(key.clone()) {
                return Some((key, revision));
            }
        }
        None
    }

    fn end(&mut self, key: Bytes, revision: u64, has_failed: bool) {
        self.running.remove(&key);
        let before = self.failed.remove(&key);
        if has_failed {
            let last = Instant::now();
            let failures = Failures {
                revision,
                count: before.map_or(1, |it| it.count + 1),
                first: before.map_or(last, |it| it.first),
                last,
            };
            self.failed.insert(key, failures);
        }
    }
}

impl Outbox {
    pub(super) async fn run(&self) {
        let mut running = FuturesUnordered::new();
        let mut lanes = BTreeMap::<MountId, Lane>::new();
        let mut planned = Instant::now();
        let mut pause = Duration::ZERO;
        let mut has_news = true;
        loop {
            let plan_at = planned + if has_news { pause } else { pause.max(INTERVAL) };
            let is_idle = self.state.lock().mounts.is_empty();
            tokio::select! {
                biased;
                () = sleep_until(plan_at), if !is_idle => {
                    let begun = Instant::now();
                    self.plan(&mut lanes).await;
                    pause = begun.elapsed() * PLANNING_SHARE;
                    planned = Instant::now();
                    has_news = false;
                }
                Some((mount, key, revision, has_failed)) = running.next() => {
                    let lane = lanes.entry(mount).or_default();
                    lane.end(key, revision, has_failed);
                    // Rows that start together share their commits, and leave the journal to programs.
                    let is_awaited = !self.state.lock().urgent.is_empty();
                    has_news |= lane.due.is_empty() && (is_awaited || lane.running.is_empty());
                    self.settled.notify_waiters();
                }
                () = self.woken.notified() => has_news = true,
            }
            for (&mount, lane) in &mut lanes {
                let has_backlog = lane.due.len() + lane.running.len() > PARALLEL;
                while let Some((key, revision)) = lane.next() {
                    let failing = lane.failed.get(&key).map(|it| it.first.elapsed());
                    running.push(async move {
                        let key = (mount, key);
                        let failing = failing.unwrap_or_default();
                        let sent = self.send(&key, revision, failing, has_backlog).await;
                        (mount, key.1, revision, sent.is_err())
                    });
                }
            }
        }
    }

    async fn plan(&self, lanes: &mut BTreeMap<MountId, Lane>) {
        let mounts: Vec<_> = {
            let mut state = self.state.lock();
            state.urgent.retain(|_, it| Instant::now() < it.until);
            let mounts = state.mounts.iter();
            mounts.map(|(mount, it)| (*mount, it.changes)).collect()
        };
        for (mount, changes) in mounts {
            let meta = self.meta.clone();
            // The journal stops at a damaged table.
            let Ok(Ok(rows)) = blocking(move || meta.outbox(mount, b"")).await else {
                continue;
            };
            self.plan_mount(mount, &rows, lanes.entry(mount).or_default());
            let mut state = self.state.lock();
            let tally = state.mounts.entry(mount).or_default();
            tally.rows = rows.len();
            if rows.is_empty() && tally.changes == changes {
                state.mounts.remove(&mount);
                state.unanswered.retain(|(of, _), _| *of != mount);
            }
        }
        lanes.retain(|_, it| !(it.due.is_empty() && it.running.is_empty() && it.failed.is_empty()));
    }

    fn plan_mount(&self, mount: MountId, rows: &plan::Rows, lane: &mut Lane) {
        let mut urgent = self.state.lock().urgent.clone();
        urgent.retain(|(of, _), _| *of == mount);
        let calls_for = |key: &[u8]| -> Vec<_> {
            let calls = urgent.iter().filter(|((_, it), _)| is_within(key, it));
            calls.map(|(_, call)| *call).collect()
        };
        let index_of = |key: &[u8]| calls_for(key).iter().map(|it| it.index).max().unwrap_or(0);
        lane.failed.retain(|key, failures| {
            let at = rows.binary_search_by(|(it, _)| it.cmp(key));
            at.is_ok_and(|at| rows[at].1.revision == failures.revision || rows[at].1.sent.is_some())
        });
        let mut due = plan::due(
            rows,
            &quotas_of(&self.meta, mount),
            self.journal.now_ns(),
            index_of,
        );
        due.retain(|(key, _)| {
            lane.failed.get(key).is_none_or(|failures| {
                let is_awaited = calls_for(key).iter().any(|it| it.began > failures.last);
                is_awaited || failures.last.elapsed() >= BACKOFF.after(failures.count)
            }) && !lane.running.contains(key)
        });
        // Those that have failed hold up no others.
        due.sort_by_key(|(key, _)| lane.failed.contains_key(key));
        let due = due.into_iter();
        lane.due = due.map(|(key, row)| (key.clone(), row.revision)).collect();
    }

    pub(super) async fn record(&self, (mount, key): &Key, step: OutboxStep) -> Result<()> {
        let command = Command::Outbox {
            mount: *mount,
            key: key.clone(),
            step,
        };
        self.journal.propose(command).await.map(drop)
    }

    /// Returns the row with what has to be sent, unless it has changed since it was found due.
    async fn begin(&self, key: &Key, revision: u64) -> Result<Option<OutboxRow>> {
        let Some(row) = self.meta.outbox_row(key.0, &key.1)? else {
            return Ok(None);
        };
        if row.sent.is_some() {
            return Ok(Some(row));
        }
        if let Wanted::File { ino, .. } = row.wanted
            && let Some(content) = self.meta.file_ref(ino)?.and_then(|it| it.scratch_content())
        {
            self.state.lock().unanswered.insert(key.clone(), content);
        }
        self.record(key, OutboxStep::Send(revision)).await?;
        Ok(self.meta.outbox_row(key.0, &key.1)?)
    }

    /// `failing`: for how long its requests have failed. `has_backlog`: other rows wait for its end.
    async fn send(
        &self,
        key: &Key,
        revision: u64,
        failing: Duration,
        has_backlog: bool,
    ) -> Result<()> {
        let begun = self.begin(key, revision).await?;
        let Some((sent, row)) = begun.and_then(|mut row| Some((row.sent.take()?, row))) else {
            self.state.lock().unanswered.remove(key);
            return Ok(());
        };
        let (step, result) = match self.request(key, sent, row).await {
            Ok(step) => (step, Ok(())),
            Err(error) => (self.step_after(key.0, &error, failing), Err(error)),
        };
        if !has_backlog && self.state.lock().urgent.is_empty() {
            let rest_ns = BEAT_NS - self.journal.now_ns().rem_euclid(BEAT_NS);
            sleep(Duration::from_nanos(rest_ns.unsigned_abs())).await;
        }
        let key_text = key.1.escape_ascii();
        let surprise = match &step {
            OutboxStep::Overtaken { .. } => Some(OVERTAKEN),
            OutboxStep::SourceGone => Some(SOURCE_GONE),
            OutboxStep::Failed(error) | OutboxStep::Refused(error) => {
                tracing::debug!(%error, key = %key_text, "the store cannot follow the tree");
                None
            }
            _ => None,
        };
        if let Some(reason) = surprise {
            tracing::warn!(key = %key_text, "{reason}");
            self.remember(key, reason);
        }
        let is_answered = !matches!(step, OutboxStep::Failed(_));
        let overtaken = surprise.map(|_| self.meta.outbox_row(key.0, &key.1));
        self.record(key, step).await?;
        if let Some(Wanted::File { ino, .. }) = overtaken.transpose()?.flatten().map(|it| it.wanted)
            && let Some((dir, name)) = self.meta.parent(ino)?
        {
            self.conflicts.note(dir, &name);
        }
        if is_answered {
            self.state.lock().unanswered.remove(key);
        }
        if surprise.is_some()
            && let Some((dir, name)) = self.place_of(key)?
        {
            self.sync.compare_surprising(dir, &name).await?;
        }
        result
    }

    fn step_after(&self, mount: MountId, error: &Error, failing: Duration) -> OutboxStep {
        let has_copies = self
            .meta
            .mount(mount)
            .is_some_and(|it| it.spec.copies() > 1);
        let is_overdue = failing >= TAKEOVER;
        match error.code {
            // Its worker no longer has it.
            Code::Corrupt if is_overdue || !has_copies => OutboxStep::SourceGone,
            // Its worker is gone, and may return.
            Code::Unconfirmed if is_overdue => OutboxStep::Refused(error.to_string()),
            Code::Corrupt | Code::Unconfirmed => OutboxStep::Failed(error.to_string()),
            code if code.is_transient() => OutboxStep::Failed(error.to_string()),
            _ => OutboxStep::Refused(error.to_string()),
        }
    }

    async fn request(&self, key: &Key, sent: Sent, row: OutboxRow) -> Result<OutboxStep> {
        if let Wanted::Marker(dir) = sent.wanted
            && !self.meta.is_shorter(dir, 0)?
        {
            // Its files keep it in the store.
            return Ok(OutboxStep::Stored(row.seen));
        }
        let deletes_any = row.deletes_any && row.revision == sent.revision;
        let mut step = self.runner.follow(key.0, &key.1, sent, row.seen).await;
        if deletes_any && step.as_ref().is_err_and(|it| it.code == Code::Stale) {
            step = self
                .runner
                .remove_older(key.0, &key.1, row.changed.ns)
                .await;
        }
        match step {
            Err(error) if error.code == Code::Stale => {
                let table = self
                    .place_of(key)?
                    .map(|(dir, _)| self.sync.prefix_of_table(dir));
                let is_in_table = table.transpose()?.flatten().is_some();
                Ok(OutboxStep::Overtaken { is_in_table })
            }
            step => step,
        }
    }

    /// The name of a key, if the tree has its directory.
    pub(super) fn place_of(&self, (mount, key): &Key) -> Result<Option<(Ino, Name)>> {
        let Some(mount) = self.meta.mount(*mount) else {
            return Ok(None);
        };
        let mut dir = Ino::ROOT;
        let mut names = segments(&[mount.spec.path.as_bytes(), b"/", key].concat())?;
        let last = names.pop();
        for name in names {
            let Some(found) = self.meta.subdirectory(dir, &name)? else {
                return Ok(None);
            };
            dir = found;
        }
        Ok(last.map(|name| (dir, name)))
    }
}
