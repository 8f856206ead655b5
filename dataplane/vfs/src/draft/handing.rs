//! Publishes drafts whose bytes workers have: those of scratch mounts, and held files. The masters detect conflicts.

use super::{
    dirty::Durability,
    disk::{failed, sync},
    file::{DirtyCopy, Draft, Known, State},
    guard::{Changing, Turn},
    progress::{Event, Revision},
};
use crate::vfs::Vfs;
use forebay_client::{DraftRecord, Hold, Result, Upload};
use forebay_types::{
    AccessChange, Attr, Code, FileKind, FileRef, Fingerprint, Ino, PAGE_SIZE, SCRATCH_PREFIX,
};
use std::{
    fs::File,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    sync::Arc,
};

/// How often a file tries to replace an empty one that other nodes keep replacing.
const EMPTY_VERSIONS: usize = 16;

/// What has become of a revision that is to be published.
pub(super) enum Offer {
    Held(Hold),
    /// The workers do not hold it for an under store.
    Declined,
    /// They have a later one in its place.
    Overtaken,
}

impl Draft {
    /// The file with the content `written`, if an attempt without an answer or a predecessor of this process has published it.
    async fn published_before(
        &self,
        record: &DraftRecord,
        written: &Arc<File>,
    ) -> Result<Option<FileRef>> {
        let Some((dir, name)) = &record.place else {
            return Ok(None);
        };
        let ours = written
            .metadata()
            .map_err(|error| failed("publish", &error))?;
        let found = self.context.vfs.lookup(*dir, name).await?.value;
        let Some(found) =
            found.filter(|found| (found.serial, found.size) == (record.attr.serial, ours.len()))
        else {
            return Ok(None);
        };
        let found = self
            .context
            .vfs
            .namespace()
            .file_ref(found.ino, true)
            .await?;
        if found.size() > 0 {
            let worker = self.context.worker()?;
            let opened = match worker.open(&found).await {
                // A power cut has damaged it.
                Err(error) if matches!(error.code, Code::Corrupt | Code::Stale) => return Ok(None),
                opened => opened?,
            };
            worker.release(opened.lease);
            let theirs = opened.file.metadata();
            let is_same =
                theirs.is_ok_and(|theirs| (theirs.dev(), theirs.ino()) == (ours.dev(), ours.ino()));
            // A copy may have been published.
            if !(is_same
                || (opened.whole && has_same_bytes(opened.file, written.clone(), ours.len()).await))
            {
                return Ok(None);
            }
        }
        Ok(Some(found))
    }

    /// Makes what was published last survive a power cut.
    pub(crate) async fn sync_published(&self) -> Result<()> {
        let vfs = &self.context.vfs;
        let file = vfs.namespace().file_ref(self.ino(), true).await?;
        vfs.sync_scratch(&file).await
    }
}

impl Turn<'_> {
    /// Publishes a revision, and returns its inode. After a conflict, `record` has another name.
    pub(super) async fn publish_scratch(
        &self,
        record: &mut DraftRecord,
        mut written: Arc<File>,
        revision: Revision,
    ) -> Result<Ino> {
        if self.is_safe() && self.state.lock().has(&written) {
            // A program that has outlived its mount may still write to a scratch file that was recovered as dirty.
            written = self.copy_of(&written).await?;
        }
        {
            let mut state = self.edit();
            if state.has(&written) {
                state.apply(Event::Froze);
            }
            state.record.maybe_stored = true;
        }
        let earlier = if record.maybe_stored {
            self.published_before(record, &written)
                .await?
                .map(|it| it.fingerprint)
        } else {
            None
        };
        let replaces = earlier.clone().or_else(|| record.stored.clone());
        let content = if let Some(content) = earlier {
            content
        } else {
            let to = Upload {
                mount: record.mount,
                key: record.key.clone(),
                replaces: replaces.clone(),
                is_streamed: false,
                is_exclusive: false,
                edits: None,
                access: AccessChange::default(),
            };
            self.context.worker()?.upload(written.clone(), to).await?
        };
        let ino = self
            .publish_or_beside(record, &content, replaces, &[])
            .await?;
        self.edit().set_published(content, revision);
        Ok(ino)
    }

    /// Has the workers hold a revision that nobody changes any more.
    pub(super) async fn offer(&self, file: &Arc<File>, revision: Revision) -> Result<Offer> {
        let reporting = self.reporting.lock().await;
        let is_later = |it: &DirtyCopy| it.revision > revision && !Arc::ptr_eq(&it.file, file);
        if self.state.lock().dirty.as_ref().is_some_and(is_later) {
            return Ok(Offer::Overtaken);
        }
        // The masters may not know its directory, but the under store knows its key.
        let era = self.context.vfs.namespace().lost_below();
        if era != Ino(0) && self.is_stray(era) || self.state.lock().is_store_ahead {
            return Ok(Offer::Declined);
        }
        let chosen = |_: &State| Some((file.clone(), revision));
        let hold = self.keep(Durability::Crash, &reporting, chosen).await?;
        let mut state = self.edit();
        if let Some(dirty) = &mut state.dirty {
            dirty.known = hold.map_or(Known::No, |_| Known::Maybe);
        }
        if hold.is_some() && state.has(file) {
            state.apply(Event::Froze);
        }
        Ok(hold.map_or(Offer::Declined, Offer::Held))
    }

    /// Publishes such a revision, and returns its inode. After a conflict, `record` has another name.
    pub(super) async fn publish_held(
        &self,
        record: &mut DraftRecord,
        (file, revision): (Arc<File>, Revision),
        hold: Hold,
    ) -> Result<Ino> {
        // A successor must not write into what the masters have.
        self.report().await;
        let unanswered = self.state.lock().unanswered.clone();
        if let Some(earlier) = unanswered
            && let Some(found) = self.published_before(record, &earlier).await?
        {
            record.attr.ino = found.id.ino;
            record.stored = Some(found.fingerprint);
            let mut state = self.edit();
            state.record.attr.ino = found.id.ino;
            state.set_base(record.stored.clone());
        }
        let size = file
            .metadata()
            .map_err(|error| failed("publish", &error))?
            .len();
        let content = hold.content.fingerprint(size);
        self.edit().unanswered = Some(file.clone());
        // A holder that takes this node for lost stores its replica, also one that it has not confirmed, and takes no later
        // one. Other nodes know the serial number of a published file, and could give their version the same time.
        let mut own_ns = Vec::new();
        if !hold.is_safe || record.attr.ino == Ino(0) {
            own_ns.push(record.attr.mtime_ns);
            own_ns.extend(self.state.lock().replicated_mtime_ns);
        }
        let published = self
            .publish_or_beside(record, &content, record.stored.clone(), &own_ns)
            .await;
        let mut state = self.edit();
        let ino = match published {
            Err(error) if error.code.is_transient() => return Err(error),
            // A predecessor has published it, and another writer has replaced it since.
            Err(error) if error.code == Code::Stale => Ok(record.attr.ino),
            published => published,
        };
        state.unanswered = None;
        let ino = ino?;
        if let Some(dirty) = state
            .dirty
            .as_mut()
            .filter(|it| Arc::ptr_eq(&it.file, &file))
        {
            dirty.known = Known::Yes;
        }
        state.needs_store = !hold.is_safe;
        state.set_published(content, revision);
        Ok(ino)
    }

    /// The file that has the name in `record` and its content, if it is one that `may_go`.
    async fn replaceable(
        &self,
        record: &DraftRecord,
        may_go: impl Fn(&Attr) -> bool,
    ) -> Result<Option<(Attr, Fingerprint)>> {
        let Some((dir, name)) = &record.place else {
            return Ok(None);
        };
        let namespace = self.context.vfs.namespace();
        namespace.catch_up().await?;
        match namespace.lookup(*dir, name).await?.value.filter(may_go) {
            Some(found) => {
                let file = namespace.file_ref(found.ino, true).await.ok();
                let file = file.filter(|it| it.id.ino == found.ino);
                Ok(file.map(|it| (found, it.fingerprint)))
            }
            None => Ok(None),
        }
    }

    /// `own_ns`: the times of the versions of this draft that another worker may have stored.
    async fn publish_or_beside(
        &self,
        record: &mut DraftRecord,
        content: &Fingerprint,
        replaces: Option<Fingerprint>,
        own_ns: &[i64],
    ) -> Result<Ino> {
        let without_key = |record: &DraftRecord| DraftRecord {
            key: if record.is_scratch() {
                record.key.clone()
            } else {
                SCRATCH_PREFIX.into()
            },
            ..record.clone()
        };
        // Lock files are created and emptied by all who want the lock, and nothing is lost with them.
        let may_replace_empty =
            replaces.as_ref().is_none_or(|it| it.size == 0) && !self.is_claimed();
        let serial = record.attr.serial;
        let is_new = record.attr.ino == Ino(0);
        let may_go = |found: &Attr| {
            let is_empty =
                found.kind == FileKind::File && found.size == 0 && found.special.is_none();
            let is_own = found.serial == serial && own_ns.contains(&found.mtime_ns);
            is_own || is_empty && may_replace_empty && (is_new || found.may_continue(serial))
        };
        let own = without_key(record);
        let mut published = self.publish(&own, content.clone(), replaces, 0).await;
        let is_conflict =
            |it: &Result<Ino>| it.as_ref().is_err_and(|it| it.code == Code::AlreadyExists);
        for _ in 0..EMPTY_VERSIONS {
            if !is_conflict(&published) {
                break;
            }
            let Some((found, version)) = self.replaceable(record, may_go).await? else {
                break;
            };
            let mut own = own.clone();
            own.attr.ino = found.ino;
            if is_new {
                own.attr.serial = found.serial;
            }
            published = self.publish(&own, content.clone(), Some(version), 0).await;
        }
        let conflict = match published {
            Err(error) if error.code == Code::AlreadyExists => error,
            published => return published,
        };
        let beside = record.beside(self.is_in_table().await).ok_or(conflict)?;
        let ino = self
            .publish(&without_key(&beside), content.clone(), None, 0)
            .await?;
        self.set_conflict(record, beside);
        Ok(ino)
    }
}

impl State {
    fn set_published(&mut self, content: Fingerprint, revision: Revision) {
        self.set_base(Some(content));
        self.record.maybe_stored = false;
        self.apply(Event::Uploaded(revision));
    }
}

impl Changing<'_> {
    /// Waits until the under store has what was published, if only that makes it safe.
    pub(crate) async fn await_store(self) -> Result<()> {
        let needs_store = self.state.lock().needs_store;
        if let Some((dir, name)) = self.place().filter(|_| needs_store) {
            let vfs = &self.context.vfs;
            vfs.outlast(dir, || vfs.namespace().flush(dir, Some(&name)))
                .await?;
            self.edit().needs_store = false;
        }
        Ok(())
    }
}

impl Vfs {
    /// Makes a scratch file or a held one survive a power cut, if this node has it. Does nothing for other files.
    pub async fn sync_scratch(&self, file: &FileRef) -> Result<()> {
        let Some(worker) = file.scratch_content().and(self.local_worker()) else {
            return Ok(());
        };
        let opened = match worker.open(file).await {
            // A worker deletes a held content once the under store has it.
            Err(error) if error.code == Code::Stale => {
                self.namespace().distrust(file.id.ino);
                let present = self.namespace().file_ref(file.id.ino, true).await?;
                return present.scratch_content().map_or(Ok(()), |_| Err(error));
            }
            opened => opened?,
        };
        worker.release(opened.lease);
        sync(opened.file.clone()).await?;
        if worker.sync_draft(opened.file).await? {
            return Ok(());
        }
        let found = self.namespace().resolve_inode(file.id.ino).await?;
        let flush = || self.namespace().flush(found.parent, found.name.as_ref());
        self.outlast(found.parent, flush).await
    }
}

/// Whether the first `size` bytes of two files can be read, and are equal.
async fn has_same_bytes(one: Arc<File>, other: Arc<File>, size: u64) -> bool {
    let compare = move || {
        (0..size).step_by(PAGE_SIZE as usize).all(|offset| {
            let [one, other] = [&one, &other].map(|file| {
                let mut page = vec![0; PAGE_SIZE.min(size - offset) as usize];
                file.read_exact_at(&mut page, offset).ok().map(|()| page)
            });
            one.is_some() && one == other
        })
    };
    tokio::task::spawn_blocking(compare).await.unwrap_or(false)
}
