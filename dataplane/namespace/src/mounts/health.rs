//! Checks whether the store of a mount answers, and whether a read-only one has anything to read.

use super::{Mounts, nothing_at, opening::timed_out};
use crate::error::{Error, Result};
use forebay_types::{Code, MountId, MountSpec};
use forebay_ufs::{Depth, UnderStore, is_marker};
use futures::{TryStreamExt as _, future::ready};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Timeout of a health check …
pub(super) const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);
/// … and the pause between its attempts after transient errors.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long a store counts as empty without being asked.
const EMPTY_INTERVAL: Duration = Duration::from_secs(10);

/// What a store that answers has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    Usable,
    /// It has no object, and its mount is read-only. The URI may be mistyped.
    Empty,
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
    /// Makes the next health check of a mount ask its store.
    pub(crate) fn doubt(&self, mount: MountId) {
        self.healthy.lock().remove(&mount);
    }

    /// Checks the under store of the mount at a path, unless it is frozen or passed within `max_age`. The inner result is that of
    /// the store.
    pub async fn check_health(
        &self,
        path: &str,
        max_age: Duration,
    ) -> Result<forebay_ufs::Result<Health>> {
        let (mount, row) = self.at(path).ok_or_else(|| nothing_at(path))?;
        let known = self.meta.usage(mount).unwrap_or_default();
        if row.spec.frozen().is_some() {
            let is_empty = known.files + known.unlisted == 0;
            return Ok(Ok(if is_empty {
                Health::Empty
            } else {
                Health::Usable
            }));
        }
        let store = self.store(mount)?;
        let last = self.healthy.lock().get(&mount).copied();
        if let Some((at, health)) = last
            && at.elapsed() < max_age
            && (health == Health::Usable || at.elapsed() < EMPTY_INTERVAL)
        {
            return Ok(Ok(health));
        }
        self.doubt(mount);
        if let Err(error) = await_answer(&*store).await {
            return Ok(Err(error));
        }
        // A listing costs ten times as much as the check.
        let had_objects = known.unlisted > 0 && last.is_some_and(|(_, it)| it == Health::Usable);
        let is_usable =
            row.spec.is_writable() || known.files > 0 || had_objects || !is_empty(&*store).await;
        let health = if is_usable {
            Health::Usable
        } else {
            Health::Empty
        };
        self.healthy.lock().insert(mount, (Instant::now(), health));
        Ok(Ok(health))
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
