//! File locks across nodes, for mounts with `locks=cluster` (decision 46).
//!
//! A lock is on a draft, which may be unfetched. Taking it moves the draft on to the latest published version, and giving up
//! an exclusive one commits first. Files of other mounts, and those without a name, are locked on this node only.

use super::{shared::Volume, ties::is_version_of};
use crate::draft::{ANYBODY, Changing, Draft, DraftId, Held, LOCAL, lost_lock};
use forebay_client::{Error, Result, has_cluster_locks};
use forebay_types::{Code, Conflict, Ino, Lock, LockFamily, LockKind, LockRange, LockedFile, Name};
use std::sync::Arc;

/// A request for a lock, or to release one.
#[derive(Clone, Copy, Debug)]
pub struct LockRequest {
    pub owner: u64,
    pub family: LockFamily,
    pub range: LockRange,
    pub kind: LockKind,
    /// The process that others see as the holder.
    pub pid: u32,
}

/// The answer to a [`LockRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Locked {
    /// `is_outdated`: what was read of the file before may be of an older version.
    Granted {
        is_outdated: bool,
    },
    Refused(Conflict),
}

fn locked_file(draft: &Draft, is_remote: bool) -> LockedFile {
    let record = draft.record();
    let serial = record.attr.serial;
    let (dir, name) = record.place.filter(|_| is_remote).unwrap_or_else(|| {
        let name = Name::new(serial.to_string()).expect("a number is a name");
        (LOCAL, name)
    });
    LockedFile { dir, name, serial }
}

impl LockRequest {
    fn on(self, file: LockedFile) -> Lock {
        Lock {
            owner: self.owner,
            family: self.family,
            file,
            range: self.range,
            kind: self.kind,
            pid: self.pid,
        }
    }
}

impl Volume {
    fn held(&self) -> Result<&Held> {
        let none = || Error::new(Code::Unsupported, "the volume has no lock session");
        self.context.locks.as_ref().ok_or_else(none)
    }

    /// Whether the mount of a draft in this directory has `locks=cluster`.
    pub(super) async fn has_cluster_locks(&self, draft: &Draft, dir: Ino) -> Result<bool> {
        let mount = draft.record().mount;
        let ask = has_cluster_locks(self.namespace().master(), dir, false);
        self.cluster_locks.get_or_insert_async(&mount, ask).await
    }

    async fn request_on(&self, draft: &Draft, request: LockRequest) -> Result<Lock> {
        // The file may have lost its name since.
        let known = self.held()?.on(&locked_file(draft, true));
        if let Some(known) = known.into_iter().next() {
            return Ok(request.on(known.file));
        }
        let is_remote = match draft.place() {
            Some((dir, _)) if request.kind != LockKind::Unlock => {
                self.has_cluster_locks(draft, dir).await?
            }
            _ => false,
        };
        Ok(request.on(locked_file(draft, is_remote)))
    }

    /// A lock that would prevent this one.
    pub async fn test_lock(&self, id: DraftId, request: LockRequest) -> Result<Option<Conflict>> {
        let (held, draft) = (self.held()?, self.draft(id)?);
        let lock = self.request_on(&draft, request).await?;
        match held.conflict(&lock, false) {
            None if lock.file.dir != LOCAL => held.session.test_lock(lock).await,
            conflict => Ok(conflict),
        }
    }

    /// The locks on a draft.
    pub fn locks_on(&self, id: DraftId) -> Vec<Lock> {
        let both = self.context.locks.as_ref().zip(self.drafts.get(id));
        both.map_or_else(Vec::new, |(held, draft)| {
            held.on(&locked_file(&draft, true))
        })
    }

    /// Whether a draft has a lock at the masters, or has lost one.
    pub fn is_locked(&self, id: DraftId) -> bool {
        let has_any = self.context.locks.as_ref().is_some_and(Held::has_any);
        has_any && self.locks_on(id).iter().any(|lock| lock.file.dir != LOCAL)
    }

    /// Takes, changes or releases a lock, without waiting for others. It continues when the caller gives up. Before an
    /// exclusive lock is given up, the file is committed, with the dirty files of its directory and those drafts there that
    /// are `related`, such as a journal. If that fails, the lock stays.
    pub async fn lock(
        &self,
        id: DraftId,
        request: LockRequest,
        related: Vec<DraftId>,
    ) -> Result<Locked> {
        let (volume, draft) = (self.clone(), self.draft(id)?);
        // The requests of an owner take effect in their order, also one whose caller was killed.
        let turn = self.owners.take(request.owner).await;
        let locked = tokio::spawn(async move {
            let _turn = turn;
            // A successor has to know whether it is locked.
            let lock = |_| volume.lock_now(&draft, request, &related);
            draft.change(lock).await
        });
        let stopped = |_| Error::new(Code::Unavailable, "this process is stopping");
        locked.await.map_err(stopped)?
    }

    async fn lock_now(
        &self,
        draft: &Arc<Draft>,
        request: LockRequest,
        related: &[DraftId],
    ) -> Result<Locked> {
        let (held, lock) = (self.held()?, self.request_on(draft, request).await?);
        let (is_unlock, is_local) = (lock.kind == LockKind::Unlock, lock.file.dir == LOCAL);
        let granted = |is_outdated| Ok(Locked::Granted { is_outdated });
        if let Some(conflict) = held.conflict(&lock, is_local) {
            return Ok(Locked::Refused(conflict));
        }
        let [own, lost] = held.of(&lock);
        if !lost.is_empty() && !is_unlock {
            return Err(lost_lock());
        }
        if !lost.is_empty() {
            self.discard(draft, related).await?;
            held.record(&lock, held.session.epoch());
            return granted(true);
        }
        if is_local || (is_unlock && own.is_empty()) {
            return granted(false);
        }
        let is_given_up =
            |own: &Lock| own.kind == LockKind::Exclusive && own.range.overlaps(lock.range);
        if lock.kind != LockKind::Exclusive && own.iter().any(is_given_up) {
            held.check(lock.file.dir)?;
            self.commit_around(draft, related).await?;
        }
        let is_first = held.on(&lock.file).is_empty();
        let epoch = held.session.epoch();
        match held.session.set_lock(lock.clone()).await {
            Ok(Some(conflict)) => return Ok(Locked::Refused(conflict)),
            // Locks that the owner had are lost, and so is this one with them.
            Ok(None) if !own.is_empty() => held.record(&lock, epoch),
            Ok(None) => held.record(&lock, held.session.epoch()),
            Err(error) => {
                // It may have been granted, and must be released when the file is closed.
                if error.code.is_transient() && !is_unlock {
                    held.record(&lock, epoch);
                }
                return Err(error);
            }
        }
        if is_unlock {
            return granted(false);
        }
        held.check(lock.file.dir)?;
        self.namespace().catch_up().await?;
        granted(self.revalidate(draft, is_first, false).await? || is_first)
    }

    fn around(&self, draft: &Draft) -> Vec<Arc<Draft>> {
        let shown = draft.place().map(|(dir, _)| self.drafts.written_in(dir));
        let shown = shown.into_iter().flatten().map(|(_, other)| other);
        shown.filter(|other| other.id != draft.id).collect()
    }

    async fn commit_around(&self, draft: &Arc<Draft>, related: &[DraftId]) -> Result<()> {
        for other in self.around(draft).iter().chain([draft]) {
            let committed = if other.id == draft.id || related.contains(&other.id) {
                self.commit_now(other).await
            } else if other.is_dirty() {
                other.change(Changing::persist_dirty).await
            } else {
                continue;
            };
            // After a conflict, both versions are published.
            if other.is_changed() {
                committed?;
            }
        }
        Ok(())
    }

    /// Drops what was written under a lost lock and never saved.
    async fn discard(&self, draft: &Arc<Draft>, related: &[DraftId]) -> Result<()> {
        self.namespace().catch_up().await?;
        for other in self.around(draft).iter().chain([draft]) {
            if other.id == draft.id || related.contains(&other.id) {
                self.revalidate(other, true, true).await?;
            }
        }
        Ok(())
    }

    /// Moves an unchanged draft on to the latest version; returns whether that is another one.
    pub async fn revalidate_draft(&self, id: DraftId) -> Result<bool> {
        self.revalidate(&self.draft(id)?, true, false).await
    }

    /// Moves a draft on to the version that has its name; returns whether that is another one. `asks_store`: a lost node may
    /// have uploaded one that the masters do not know. `discards`: changes that are not dirty do not stand in the way.
    async fn revalidate(
        &self,
        draft: &Arc<Draft>,
        asks_store: bool,
        discards: bool,
    ) -> Result<bool> {
        let Some((dir, name)) = draft.place() else {
            return Ok(false);
        };
        let own = draft.attr();
        let found = self.vfs().lookup(dir, &name).await?.value;
        let found = found.filter(|found| is_version_of(&own, found));
        let ino = found.map_or(own.ino, |found| found.ino);
        if ino == Ino(0) || (ino == own.ino && !asks_store) {
            return Ok(false);
        }
        let record = match self.locate(ino).await {
            // It was removed.
            Err(error) if error.code == Code::Stale => return Ok(false),
            located => located?,
        };
        Ok(draft
            .in_turn(|it| async move { it.refresh(record, discards).await })
            .await)
    }

    /// Continues with the locks and claims of a predecessor, whose drafts were resumed. `locked`: those that had locks.
    pub async fn resume_locks(&self, locked: &[DraftId]) -> Result<()> {
        let held = self.held()?;
        let left = held.session.resume().await?;
        for lock in &left.locks {
            held.record(lock, held.session.epoch());
        }
        for draft in locked.iter().filter_map(|id| self.drafts.get(*id)) {
            let file = locked_file(&draft, true);
            if file.dir != LOCAL && held.on(&file).is_empty() {
                let request = LockRequest {
                    owner: ANYBODY,
                    family: LockFamily::Posix,
                    range: LockRange::WHOLE,
                    kind: LockKind::Exclusive,
                    pid: 0,
                };
                held.record_lost(&request.on(file));
            }
        }
        for place in left.claims {
            if self.drafts.at(place.0, &place.1).is_none() {
                self.context.unclaim(&place).await;
            }
        }
        Ok(())
    }
}
