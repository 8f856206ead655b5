//! Checks whether the store of a mount answers, and whether a read-only one has anything to read.
//!
//! A check costs money. So a store is only asked after a request to it has failed, and then until it passes. With an operator, each is
//! also asked once a minute, so that the condition of an idle Dataset is true.

use super::{Mounts, opening::timed_out};
use crate::error::{Error, Result};
use forebay_types::{Code, MountId, MountSpec};
use forebay_ufs::{Depth, UnderStore, is_marker};
use futures::{StreamExt as _, TryStreamExt as _, future::ready, stream::FuturesUnordered};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout, timeout_at};

/// Timeout of a health check …
pub(super) const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);
/// … and the pause between its attempts after transient errors.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How often checks start, and how many at most.
const TICK: Duration = Duration::from_millis(500);
const PER_TICK: usize = 10;
/// Checks that run at the same time.
const AT_ONCE: usize = 128;

/// What a store that answers has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Usable,
    /// It has no object, and its mount is read-only. The URI may be mistyped.
    Empty,
}

/// What is known of a store.
#[derive(Clone, Default)]
pub(super) struct Checked {
    /// The last check, and when it has ended.
    last: Option<(Instant, Result<Health>)>,
    /// A request has failed since it began.
    is_suspect: bool,
}

impl Checked {
    /// `is_routine`: stores are also checked without a cause.
    fn is_due(&self, is_routine: bool) -> bool {
        let Some((at, found)) = &self.last else {
            return is_routine || self.is_suspect;
        };
        let seconds = match found {
            Ok(Health::Empty) if !self.is_suspect => 10,
            Ok(Health::Usable) if !self.is_suspect && is_routine => 60,
            Ok(Health::Usable) if !self.is_suspect => return false,
            _ => 3,
        };
        at.elapsed().as_secs() >= seconds
    }
}

/// `false` also if the store does not say.
async fn is_empty(store: &dyn UnderStore) -> bool {
    let has_nothing = store.list(b"", Depth::Directory).try_all(|page| {
        let mut objects = page.objects.iter();
        ready(page.prefixes.is_empty() && objects.all(|it| it.key.is_empty() || is_marker(it)))
    });
    matches!(timeout(HEALTH_TIMEOUT, has_nothing).await, Ok(Ok(true)))
}

async fn await_answer(store: &dyn UnderStore) -> forebay_ufs::Result<()> {
    let until = Instant::now() + HEALTH_TIMEOUT;
    let mut last = timed_out(HEALTH_TIMEOUT);
    loop {
        match timeout_at(until, store.alive()).await {
            Ok(Err(error)) if error.code.is_transient() => last = error,
            Ok(answer) => return answer,
            Err(_) => return Err(last),
        }
        if timeout_at(until, sleep(RETRY_INTERVAL)).await.is_err() {
            return Err(last);
        }
    }
}

impl Mounts {
    /// Has the store of a mount checked soon, because a request to it has failed.
    pub fn suspect(&self, mount: MountId) {
        if self.meta.mount(mount).is_some() {
            self.checked.lock().entry(mount).or_default().is_suspect = true;
        }
    }

    /// To be called when a mount gets another store.
    pub(super) fn forget_health(&self, mount: MountId) {
        self.checked.lock().remove(&mount);
    }

    /// What the last check of its store has found. A frozen mount is judged by its list.
    pub fn health(&self, mount: MountId, spec: &MountSpec) -> Result<Health> {
        let checked = self.checked.lock().get(&mount).cloned().unwrap_or_default();
        let found = checked
            .last
            .map_or(Ok(Health::Usable), |(_, found)| found)?;
        let known = self.meta.usage(mount).unwrap_or_default();
        Ok(match (known.files, known.unlisted) {
            (0, 0) if spec.frozen().is_some() => Health::Empty,
            (0, _) => found,
            _ => Health::Usable,
        })
    }

    /// Checks the stores when that is due. Never ends.
    pub async fn watch_health(&self) {
        let mut checks = FuturesUnordered::new();
        let mut running = BTreeSet::new();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    let room = PER_TICK.min(AT_ONCE - running.len());
                    for mount in self.due_checks(&running).into_iter().take(room) {
                        running.insert(mount);
                        checks.push(self.check(mount));
                    }
                }
                Some(mount) = checks.next() => drop(running.remove(&mount)),
            }
        }
    }

    /// Those after failures first, then the oldest.
    fn due_checks(&self, running: &BTreeSet<MountId>) -> Vec<MountId> {
        let has_operator = self.meta.policy().is_some();
        let mounts = self.meta.mounts();
        let checked = self.checked.lock();
        let mut due = Vec::new();
        for (id, mount) in mounts {
            let known = checked.get(&id).cloned().unwrap_or_default();
            let is_routine = has_operator && mount.spec.frozen().is_none();
            if !mount.spec.is_scratch() && !running.contains(&id) && known.is_due(is_routine) {
                due.push((!known.is_suspect, known.last.map(|(at, _)| at), id));
            }
        }
        due.sort();
        due.into_iter().map(|(.., id)| id).collect()
    }

    /// Returns the mount.
    async fn check(&self, mount: MountId) -> MountId {
        // First, because opening a store forgets its health.
        let store = self.store(mount);
        let was_usable = {
            let mut checked = self.checked.lock();
            let known = checked.entry(mount).or_default();
            known.is_suspect = false;
            matches!(known.last, Some((_, Ok(Health::Usable))))
        };
        let found = match async { self.ask_store(mount, &*store?, was_usable).await }.await {
            // It answers, and asks to slow down.
            Err(error) if error.code == Code::Busy => Ok(Health::Usable),
            found => found,
        };
        // Otherwise the mount has another store by now, or is gone.
        if let Some(known) = self.checked.lock().get_mut(&mount) {
            known.last = Some((Instant::now(), found));
        }
        mount
    }

    async fn ask_store(
        &self,
        mount: MountId,
        store: &dyn UnderStore,
        was_usable: bool,
    ) -> Result<Health> {
        await_answer(store).await?;
        let known = self.meta.usage(mount).unwrap_or_default();
        let is_writable = self
            .meta
            .mount(mount)
            .is_some_and(|it| it.spec.is_writable());
        // A listing costs ten times as much as the check.
        let had_objects = known.unlisted > 0 && was_usable;
        let is_usable = is_writable || known.files > 0 || had_objects || !is_empty(store).await;
        Ok(if is_usable {
            Health::Usable
        } else {
            Health::Empty
        })
    }

    /// Refuses to replace the store of a read-only mount by one without objects, which would empty the volumes of its readers.
    pub(super) async fn require_objects(
        &self,
        spec: &MountSpec,
        store: Option<&dyn UnderStore>,
    ) -> Result<()> {
        let Some(((id, old), store)) = self.at(&spec.path).zip(store) else {
            return Ok(());
        };
        let is_replaced = old.spec.uri != spec.uri || self.changes_service(spec);
        if !is_replaced || spec.is_writable() || !is_empty(store).await {
            return Ok(());
        }
        if let Ok(former) = self.store(id)
            && is_empty(&*former).await
        {
            return Ok(());
        }
        let text = format!(
            "'{}' has no objects, so {} stays mounted: correct the URI, or store the files first",
            spec.uri, old.spec.uri
        );
        Err(Error::new(Code::NotFound, text))
    }
}
