//! Finds dirty files whose owner is gone, and stores them.

use super::{id_of, is_owned, table::Entry};
use crate::{dirty::Dirty, engine::Engine};
use forebay_client::{DraftRecord, Error, Master, Result, call::after_renames, commit::is_erased};
use forebay_proto::v1::{CheckDirtyResponse, DraftRow, LostRequest};
use forebay_service::Shutdown;
use forebay_types::{Code, ContentId, MountId};
use futures::{
    StreamExt as _,
    future::{join, join_all, try_join_all},
    stream::FuturesUnordered,
};
use std::{
    collections::{BTreeMap, HashSet},
    fs::File,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// How often owners are checked.
const INTERVAL: Duration = Duration::from_secs(1);
/// The default of [`Recovery::takeover`]. A restart takes less.
pub(crate) const TAKEOVER: Duration = Duration::from_secs(20);
/// Orphans of a mount that are stored at the same time.
const PARALLEL: usize = 8;
/// How long an origin that is reachable again may take to appear in the topology.
const RETURN: Duration = Duration::from_secs(5);
/// How often a stopping worker logs what it waits for.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// What a holder does with a replica.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Keep,
    Remove,
    TakeOver,
}

/// `origin`: its response, or `None`. `is_overdue`: it has been silent for too long.
fn judge(replica: &Entry, origin: Option<&CheckDirtyResponse>, is_overdue: bool) -> Verdict {
    match origin {
        Some(origin) if origin.kept.contains(&replica.row.id) => Verdict::Keep,
        Some(origin) if origin.incarnation == replica.row.incarnation => Verdict::Remove,
        None if !is_overdue => Verdict::Keep,
        // It may have lost the file.
        _ => Verdict::TakeOver,
    }
}

pub(crate) struct Recovery {
    pub(crate) engine: Arc<Engine>,
    pub(crate) master: Master,
    /// How long an origin may be unreachable before its replicas are stored.
    pub(crate) takeover: Duration,
}

impl Recovery {
    /// To be called once the topology is known.
    pub(crate) fn start(self, shutdown: &Shutdown) {
        shutdown.spawn(async move {
            tokio::join!(self.find_orphans(), self.store_orphans());
        });
    }

    async fn find_orphans(&self) {
        let dirty = &self.engine.dirty;
        loop {
            let entries = dirty
                .table
                .lock()
                .select(|it| it.row.is_replica || !it.is_orphan);
            let (replicas, own) = entries.into_iter().partition(|it| it.row.is_replica);
            let mut origins = BTreeMap::<_, Vec<_>>::new();
            for replica in replicas as Vec<Entry> {
                origins.entry(replica.row.origin).or_default().push(replica);
            }
            let checks = origins
                .into_iter()
                .map(|(origin, replicas)| self.check_origin(origin, replicas));
            let (own, replicas) = join(self.check_own(own), try_join_all(checks)).await;
            if let Err(error) = own.and(replicas) {
                tracing::debug!(%error, "cannot find out what has become of dirty files; retrying");
            }
            sleep(INTERVAL).await;
        }
    }

    async fn check_own(&self, entries: Vec<Entry>) -> Result<()> {
        let dirty = &self.engine.dirty;
        let mut unowned = Vec::new();
        for entry in dirty.unpublished(entries).await? {
            // The volume in this process continues with those of earlier ones.
            let is_resumed =
                self.engine.is_embedded && entry.row.incarnation != dirty.table.lock().incarnation;
            if !is_resumed && (self.is_unmounted(&entry) || self.is_unlocked(&entry).await) {
                unowned.push(entry);
            }
        }
        // Their owners may have published them in between.
        self.take_over(&dirty.unpublished(unowned).await?).await;
        Ok(())
    }

    async fn is_unlocked(&self, entry: &Entry) -> bool {
        let content = self.engine.dirty.open(entry).await;
        matches!(content, Ok(Some(content)) if !is_owned(&content))
    }

    fn is_unmounted(&self, entry: &Entry) -> bool {
        let view = self.engine.sources.view();
        view.mounts
            .get(&self.engine.drafts.present(entry.mount()))
            .is_none_or(|mounted| !mounted.has_store(&entry.row.uri, &entry.row.service))
    }

    async fn check_origin(&self, origin: u64, replicas: Vec<Entry>) -> Result<()> {
        let asked = Instant::now();
        let ids = replicas.iter().map(|entry| entry.row.id).collect();
        let response = self.engine.dirty.holders.check(origin, ids).await;
        let mut orphans = Vec::new();
        for replica in replicas {
            let since = replica.silent_since.unwrap_or(asked);
            if let Some(entry) = self.engine.dirty.table.lock().current(&replica) {
                entry.silent_since = response.is_none().then_some(since);
            }
            match judge(
                &replica,
                response.as_ref(),
                since.elapsed() >= self.takeover,
            ) {
                Verdict::Keep => {}
                Verdict::TakeOver => orphans.push(replica),
                Verdict::Remove => {
                    if let Err(error) = self.engine.dirty.forget_entry(&replica).await {
                        tracing::warn!(%error, "cannot remove a replica");
                    }
                }
            }
        }
        orphans.retain(|replica| !replica.is_orphan);
        self.take_over_replicas(orphans).await
    }

    /// Offers those that files have to the masters, and makes orphans of those that were never published.
    async fn take_over_replicas(&self, replicas: Vec<Entry>) -> Result<()> {
        let dirty = &self.engine.dirty;
        let (named, mut unpublished): (Vec<_>, Vec<_>) =
            replicas.into_iter().partition(|it| it.row.content != 0);
        let traces = dirty.trace(&named).await?;
        let mut adopted = Vec::new();
        for (replica, trace) in named.into_iter().zip(traces) {
            if trace.file.is_some() {
                let _alone = dirty.takeover.write().await;
                dirty.adopt(&replica).await?;
                adopted.extend(dirty.table.lock().current(&replica).cloned());
            } else if trace.is_obsolete {
                dirty.forget_entry(&replica).await?;
            } else {
                unpublished.push(replica);
            }
        }
        dirty.trace(&adopted).await?;
        self.take_over(&unpublished).await;
        Ok(())
    }

    async fn take_over(&self, entries: &[Entry]) {
        if entries.iter().all(|entry| entry.is_orphan) {
            return;
        }
        let _alone = self.engine.dirty.takeover.write().await;
        let mut table = self.engine.dirty.table.lock();
        for entry in entries {
            if let Some(entry) = table.current(entry) {
                entry.is_orphan = true;
            }
        }
        tracing::info!(
            files = entries.len(),
            "storing dirty files whose owner is gone"
        );
    }

    async fn store_orphans(&self) {
        let mut running = FuturesUnordered::new();
        let mut busy = HashSet::new();
        loop {
            for orphan in self.due_orphans(&busy) {
                let key = (orphan.mount(), orphan.content);
                busy.insert(key);
                running.push(async move {
                    if let Err(error) = self.recover(&orphan).await {
                        let mut table = self.engine.dirty.table.lock();
                        table.fail(orphan.content, &error.message, Instant::now());
                    }
                    key
                });
            }
            tokio::select! {
                Some(key) = running.next() => drop(busy.remove(&key)),
                () = sleep(INTERVAL / 4) => {}
            }
        }
    }

    fn due_orphans(&self, busy: &HashSet<(MountId, ContentId)>) -> Vec<Entry> {
        let table = self.engine.dirty.table.lock();
        let orphans = table.entries.values().filter(|entry| entry.is_orphan);
        let mounts: HashSet<_> = orphans.map(Entry::mount).collect();
        let due = mounts.into_iter().flat_map(|mount| {
            let most = PARALLEL - busy.iter().filter(|(of, _)| *of == mount).count();
            table.due_orphans(
                mount,
                |id| busy.contains(&(mount, id)),
                most,
                Instant::now(),
            )
        });
        due.collect()
    }

    async fn recover(&self, orphan: &Entry) -> Result<()> {
        let engine = &self.engine;
        let record = orphan.row.file.clone().and_then(DraftRecord::read);
        let (Some(content), Some(mut record)) = (engine.dirty.open(orphan).await?, record) else {
            return Ok(());
        };
        if record.place.is_none() || self.is_obsolete(orphan).await {
            return engine.dirty.forget_draft(content).await;
        }
        record.mount = engine.drafts.present(record.mount);
        if self.is_unmounted(orphan) {
            let Some(mount) = self.successor(orphan).await? else {
                let why = "its under store was unmounted";
                return engine.dirty.set_aside(orphan, why, false).await;
            };
            record.mount = mount;
        } else if !orphan.row.is_replica && is_owned(&content) {
            // Its mount is back, and its owner may still change it.
            self.give_back(orphan);
            return Ok(());
        }
        let row = &orphan.row;
        if orphan.uploaded.is_none() && !engine.dirty.require_intact(orphan, &content).await? {
            return Ok(());
        }
        if row.content != 0 {
            // The origin of a replica may live, and can only tell an upload from a conflict.
            let is_own = !row.is_replica && orphan.uploaded.is_none();
            let enter = engine
                .dirty
                .enter(&self.master, (orphan, &content), record.clone());
            if is_own && enter.await? {
                return Ok(());
            }
            record = self.locate(record).await?;
        }
        let stored = match orphan.uploaded.clone() {
            None => match engine.uploads.upload_record(&content, record.clone()).await {
                Err(conflict) if conflict.code == Code::Stale => {
                    if self.return_to_origin(orphan).await {
                        return Ok(());
                    }
                    engine
                        .uploads
                        .upload_beside(&content, &record, (conflict, &self.master))
                        .await?
                }
                stored => stored?,
            },
            stored => DraftRecord { stored, ..record },
        };
        publish(&self.master, &stored).await.inspect_err(|error| {
            if is_erased(error.code) {
                engine.dirty.note_upload(&content, &Err(error.clone()));
            }
        })?;
        engine.dirty.table.lock().note_recovered(row.id);
        engine.dirty.forget_draft(content).await
    }

    /// Earlier contents of the file may be in the outbox, and its directory may have another name by now.
    async fn locate(&self, record: DraftRecord) -> Result<DraftRecord> {
        let ask = || {
            let mut client = self.master.write_back();
            let file = DraftRow::from(record.clone());
            async move { client.locate(file).await }
        };
        let located = after_renames(|| self.master.retrying("locate", ask)).await?;
        Ok(DraftRecord::read(located.into_inner()).unwrap_or(record))
    }

    /// The mount that replaces one which a restore has lost; an error until there is one. `None`: the file is given up,
    /// because its mount was unmounted, or because a stopping worker reaches no master.
    async fn successor(&self, orphan: &Entry) -> Result<Option<MountId>> {
        let ask = || {
            let mut client = self.master.write_back();
            let mount = orphan.mount().0;
            async move { client.lost(LostRequest { mount }).await }
        };
        match self.master.retrying("find a mount", ask).await {
            Ok(answer) if answer.get_ref().is_lost => {}
            Err(error)
                if error.code.is_transient() && !self.engine.dirty.table.lock().is_draining =>
            {
                return Err(error);
            }
            _ => return Ok(None),
        }
        let uri = &orphan.row.uri;
        let path = &orphan.row.mount_path;
        let missing = || {
            let text =
                format!("the masters have lost its mount: mount {uri} for writing at {path} again");
            Error::new(Code::Unavailable, text)
        };
        self.engine
            .drafts
            .writable_mount(uri, &orphan.row.service, path)
            .map(Some)
            .ok_or_else(missing)
    }

    /// Ends the takeover of a replica if its origin is reachable again and has not lost the file. The origin can tell its
    /// own later content from a conflict, and a holder cannot.
    async fn return_to_origin(&self, orphan: &Entry) -> bool {
        let row = &orphan.row;
        if !row.is_replica {
            return false;
        }
        let check = || self.engine.dirty.holders.check(row.origin, vec![row.id]);
        let mut origin = check().await;
        if origin.is_none() {
            // It can upload before the topology has it again.
            sleep(RETURN).await;
            origin = check().await;
        }
        if judge(orphan, origin.as_ref(), true) == Verdict::TakeOver {
            return false;
        }
        self.give_back(orphan);
        tracing::info!(key = %orphan.key().escape_ascii(), "leaving a dirty file to its origin, which is reachable again");
        true
    }

    fn give_back(&self, orphan: &Entry) {
        if let Some(entry) = self.engine.dirty.table.lock().current(orphan) {
            (entry.is_orphan, entry.silent_since, entry.error) = (false, None, None);
        }
    }

    /// Whether there is a later content, or a holder has stored this one. Programs may have removed it since.
    async fn is_obsolete(&self, orphan: &Entry) -> bool {
        // One that was not replicated completely was never acknowledged.
        let is_complete =
            |other: &Entry| other.row.holders.is_empty() || other.row.digest.is_some();
        let is_later = |other: &Entry| {
            other.mount() == orphan.mount() && other.supersedes(orphan) && is_complete(other)
        };
        if self
            .engine
            .dirty
            .table
            .lock()
            .entries
            .values()
            .any(is_later)
        {
            return true;
        }
        let checks = orphan.row.holders.iter().map(|holder| {
            self.engine
                .dirty
                .holders
                .check(*holder, vec![orphan.row.id])
        });
        join_all(checks)
            .await
            .iter()
            .flatten()
            .any(|holder| !holder.recovered.is_empty())
    }
}

/// Tells the masters of a stored file. Fails only if it is worth trying again.
pub(super) async fn publish(master: &Master, stored: &DraftRecord) -> Result<()> {
    let publish = || {
        let mut client = master.write_back();
        let file = DraftRow::from(stored.clone());
        async move { client.publish(file).await }
    };
    match master.retrying("publish", publish).await {
        Err(error) if error.code.is_transient() || is_erased(error.code) => return Err(error),
        Err(error) => {
            tracing::warn!(%error, key = %stored.key.escape_ascii(), "a stored file appears with the next sync");
        }
        Ok(_) => {}
    }
    Ok(())
}

impl Dirty {
    /// Refuses the owner's upload of a file that waits here without its mount. The owner would give it up.
    pub(crate) fn refuse_stranded(&self, content: &File, mount: MountId) -> Result<()> {
        if self.sources.view().mounts.contains_key(&mount) {
            return Ok(());
        }
        let id = id_of(content)?;
        let table = self.table.lock();
        let Some(orphan) = table.entries.get(&id).filter(|entry| entry.is_orphan) else {
            return Ok(());
        };
        let why = orphan.error.as_deref().unwrap_or("its mount is unknown");
        Err(Error::new(Code::Unavailable, why))
    }

    /// Lets no more files wait, and waits until the under stores have all that do.
    pub(crate) async fn drain(&self) {
        self.table.lock().is_draining = true;
        let mut logged: Option<Instant> = None;
        loop {
            let Some(dirty) = self.table.lock().total() else {
                return;
            };
            if logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                tracing::info!("not stopping yet: {dirty}");
                logged = Some(Instant::now());
            }
            sleep(INTERVAL / 10).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirty::table::tests::entry;

    #[test]
    fn a_replica_is_removed_only_if_its_origin_cannot_have_lost_the_file() {
        let answer = |incarnation, kept: &[u64]| {
            Some(CheckDirtyResponse {
                incarnation,
                kept: kept.to_vec(),
                ..CheckDirtyResponse::default()
            })
        };
        for (origin, is_overdue, verdict) in [
            (answer(0, &[0]), false, Verdict::Keep),
            (answer(1, &[0]), true, Verdict::Keep),
            (answer(0, &[]), false, Verdict::Remove),
            (answer(1, &[]), false, Verdict::TakeOver),
            (None, false, Verdict::Keep),
            (None, true, Verdict::TakeOver),
        ] {
            assert_eq!(
                judge(&entry("a", 1), origin.as_ref(), is_overdue),
                verdict,
                "{origin:?}"
            );
        }
    }
}
