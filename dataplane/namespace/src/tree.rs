//! Reads of the namespace: compares with the under store as far as the policy of the mount demands, then
//! answers from the metadata.
//!
//! Reads of single inodes run on the calling task: they are nearly always served from memory, and a switch to
//! another thread would cost more.

use super::sync::{Asker, Call, Sync};
use crate::{
    arrays::Arrays,
    change::outbox::is_ahead,
    error::{Error, Result},
    live::Live,
    paths::{prefix_in, segments},
    ports::Journal,
    reserved::{require_outside_feed, require_renamed},
    stores::check_key,
};
use bytes::Bytes;
use forebay_meta::{DirEntry, Meta, Placed};
use forebay_seal::reference::Signer;
use forebay_types::{
    Attr, Code, ContentVersion, FileId, FileKind, FileRef, Fingerprint, Ino, Name, SCRATCH_PREFIX,
    Tag,
    strict::{Scope, Walker, is_array_marker},
};
use forebay_ufs::is_of_directory;
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Most entries in a message of a listing.
pub const DIR_BATCH: usize = 4_096;

/// Most names of a directory that a lookup returns whole: it costs little more than the single name.
const SMALL: usize = 64;

/// Listings that may have many more entries in memory at a time.
const LARGE_LISTINGS: usize = 2;

/// The result of a path lookup.
#[derive(Clone, Debug)]
pub struct Resolved {
    pub attr: Attr,
    /// The root is its own parent.
    pub parent: Ino,
    /// `None` for the root.
    pub name: Option<Name>,
}

/// A small directory.
pub struct SmallDir {
    pub attr: Attr,
    /// The root is its own parent.
    pub parent: Ino,
    pub entries: Vec<DirEntry>,
    /// Those of the entries.
    pub tags: Vec<Option<Tag>>,
    /// How long all of it may be cached.
    pub lease: Duration,
    /// See [`Setting::digest`](crate::listing::Setting::digest).
    pub settings: u64,
    pub scope: Scope,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Namespace {
    meta: Arc<Meta>,
    mounts: Arc<super::mounts::Mounts>,
    sync: Sync,
    journal: Arc<dyn Journal>,
    large_listings: Arc<Semaphore>,
    signer: Arc<OnceLock<Signer>>,
    pub(crate) live: Arc<Live>,
    pub(crate) arrays: Arc<Arrays>,
}

impl Namespace {
    pub fn new(
        meta: Arc<Meta>,
        mounts: Arc<super::mounts::Mounts>,
        sync: Sync,
        journal: Arc<dyn Journal>,
    ) -> Namespace {
        Namespace {
            mounts,
            meta,
            sync,
            journal,
            large_listings: Arc::new(Semaphore::new(LARGE_LISTINGS)),
            signer: Arc::default(),
            live: Arc::default(),
            arrays: Arc::default(),
        }
    }

    pub fn meta(&self) -> &Arc<Meta> {
        &self.meta
    }

    pub(crate) fn mounts(&self) -> &super::mounts::Mounts {
        &self.mounts
    }

    /// A permit to have many entries of a listing in memory, if one is free.
    pub fn large_listing(&self) -> Option<OwnedSemaphorePermit> {
        self.large_listings.clone().try_acquire_owned().ok()
    }

    /// The time of day, in nanoseconds since the Unix epoch.
    pub(crate) fn now_ns(&self) -> i64 {
        self.journal.now_ns()
    }

    pub fn sync(&self) -> &Sync {
        &self.sync
    }

    /// Makes the following reads linearizable: they see everything that was ever acknowledged. Costs two loads
    /// from memory with a single voter.
    pub async fn barrier(&self) -> Result<()> {
        self.journal.barrier().await
    }

    /// As [`Namespace::lookup`]; `None` if the under store must be asked first.
    pub fn lookup_now(&self, parent: Ino, name: &Name) -> Result<Option<(Option<Attr>, Duration)>> {
        let Some(lease) = self.sync.name_now(parent, name)? else {
            return Ok(None);
        };
        Ok(Some((self.meta.lookup(parent, name)?, lease)))
    }

    /// As [`Namespace::attr`]; `None` if the under store must be asked first.
    pub fn attr_now(&self, ino: Ino) -> Result<Option<(Attr, Duration)>> {
        let Placed { attr, dir } = self.placed(ino)?;
        let lease = self.sync.attributes_now(attr.ino, dir.as_ref())?;
        Ok(lease.map(|lease| (attr, lease)))
    }

    /// For a replaced file, the attributes and directory of the file that has its name now.
    fn placed(&self, ino: Ino) -> Result<Placed> {
        let placed = self.meta.attr_within(ino)?.ok_or_else(|| unknown(ino))?;
        if placed.dir.is_none()
            && placed.attr.kind == FileKind::File
            && let Some(successor) = self.successor(ino)?
            && let Some(placed) = self.meta.attr_within(successor)?
        {
            return Ok(placed);
        }
        Ok(placed)
    }

    /// The file that has the name of a replaced file now. Clients that ask for the replaced file know it only
    /// by its number, so the number is kept.
    fn successor(&self, ino: Ino) -> Result<Option<Ino>> {
        let successor = self.meta.successor(ino)?;
        if successor.is_some() {
            self.sync.keep(ino)?;
        }
        Ok(successor)
    }

    /// Also returns how long the answer may be cached.
    pub async fn lookup(&self, parent: Ino, name: &Name) -> Result<(Option<Attr>, Duration)> {
        let lease = self.sync.name(parent, name).await?;
        Ok((self.meta.lookup(parent, name)?, lease))
    }

    /// Looks up a name for a program that acts on the answer: the store is asked if the name is strict.
    pub async fn lookup_strictly(
        &self,
        parent: Ino,
        name: &Name,
    ) -> Result<(Option<Attr>, Duration)> {
        let call = Call::now();
        let lease = self.sync.name_strictly(parent, name, call).await?;
        if is_array_marker(name.as_bytes())
            && let Some(found) = self.meta.lookup(parent, name)?
            && self.is_strict(parent, name.as_bytes(), Some(&found))?
        {
            self.follow_array(parent, call).await?;
        }
        Ok((self.meta.lookup(parent, name)?, lease))
    }

    /// Whether programs in mounts must not get this answer to a lookup from a cache.
    pub fn is_strict(&self, parent: Ino, name: &[u8], found: Option<&Attr>) -> Result<bool> {
        let kind = found.map(|attr| attr.kind);
        self.sync.is_strict(parent, name, kind, Asker::Mount)
    }

    /// The attributes, and how long they may be cached. For a replaced file, those of the file that has its
    /// name now.
    pub async fn attr(&self, ino: Ino) -> Result<(Attr, Duration)> {
        if let Some(answer) = self.attr_now(ino)? {
            return Ok(answer);
        }
        let Placed { attr, dir } = self.placed(ino)?;
        let ino = attr.ino;
        let mut lease = Duration::ZERO;
        if let Some((dir, state)) = dir {
            lease = self.sync.attributes(ino, dir, &state).await?;
        }
        // The file, or a directory above it, may have been replaced just now.
        let replaced = attr.kind == FileKind::File && self.meta.parent(ino)?.is_none();
        let successor = if replaced { self.successor(ino)? } else { None };
        let ino = successor.unwrap_or(ino);
        let attr = self.meta.attr(ino)?.ok_or_else(|| unknown(ino))?;
        Ok((attr, lease))
    }

    /// Compares a file with its under store now, if that is reachable; returns whether the file still has its
    /// name. `replaced`: somebody has found other content there.
    pub async fn is_current(&self, ino: Ino, replaced: bool) -> Result<bool> {
        let Placed { dir, .. } = self.meta.attr_within(ino)?.ok_or_else(|| unknown(ino))?;
        if let Some((dir, state)) = dir
            && !self.meta.is_elsewhere(ino)?
        {
            self.sync.confirm(ino, dir, &state, replaced).await?;
        }
        Ok(self.meta.parent(ino)?.is_some())
    }

    /// `PermissionDenied`: a directory store lists the file, but does not let this process read it. Workers run as the same
    /// user.
    pub async fn require_readable(&self, ino: Ino) -> Result<()> {
        let file = self.meta.file_ref(ino)?;
        let file = file.filter(|it| it.scratch_content().is_none());
        let Some(file) = file.filter(|it| it.size() > 0 && is_of_directory(&it.fingerprint)) else {
            return Ok(());
        };
        let Ok(store) = self.mounts().store(file.mount) else {
            return Ok(());
        };
        match store.read(&file.key, 0..1, &file.fingerprint).await {
            Err(error) if error.code == Code::PermissionDenied => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// The attributes of a directory, its parent, and how long its listing may be cached.
    pub async fn open_dir(&self, dir: Ino) -> Result<(Attr, Ino, Duration)> {
        let lease = self.sync.directory(dir).await?;
        self.opened(dir, lease)
    }

    /// Opens a directory for a program that acts on the listing. See [`Sync::directory_strictly`].
    pub async fn open_dir_strictly(
        &self,
        dir: Ino,
        walker: Walker,
    ) -> Result<(Attr, Ino, Duration)> {
        let lease = self.sync.directory_strictly(dir, walker).await?;
        self.opened(dir, lease)
    }

    fn opened(&self, dir: Ino, lease: Duration) -> Result<(Attr, Ino, Duration)> {
        let attr = self.meta.attr(dir)?.ok_or_else(|| unknown(dir))?;
        let parent = self.meta.parent(dir)?.map_or(dir, |(parent, _)| parent);
        Ok((attr, parent, lease))
    }

    /// Whether a directory can be read with at most a few requests to its under store.
    pub async fn is_quickly_listed(&self, dir: Ino) -> Result<bool> {
        self.sync.is_quickly_listed(dir).await
    }

    /// A directory, if it is small and the under store need not be asked first.
    pub fn small_dir(&self, dir: Ino) -> Result<Option<SmallDir>> {
        let Some(lease) = self.sync.directory_now(dir)? else {
            return Ok(None);
        };
        let Some(mut entries) = self.meta.small_dir(dir, SMALL)? else {
            return Ok(None);
        };
        let names = entries.iter().map(|entry| &entry.name);
        if self.has_named_marker(dir, names)? {
            return Ok(None);
        }
        let placed = self.meta.attr_within(dir)?.ok_or_else(|| unknown(dir))?;
        self.sign(entries.iter_mut().filter_map(|entry| entry.file.as_mut()));
        let (tags, settings) = self.tags(dir, &entries)?;
        Ok(Some(SmallDir {
            attr: placed.attr,
            parent: placed.dir.map_or(dir, |(parent, _)| parent),
            entries,
            lease,
            tags,
            settings,
            scope: self.scope(dir)?,
        }))
    }

    pub async fn resolve(&self, path: &[u8]) -> Result<Resolved> {
        let mut parent = Ino::ROOT;
        let mut name = None;
        let mut attr = self
            .meta
            .attr(Ino::ROOT)?
            .ok_or_else(|| unknown(Ino::ROOT))?;
        for segment in segments(path)? {
            let not_found =
                |code, what| Error::new(code, format!("{}: {what}", String::from_utf8_lossy(path)));
            if attr.kind != FileKind::Directory {
                return Err(not_found(
                    Code::NotDirectory,
                    "a part of the path is a file",
                ));
            }
            parent = attr.ino;
            attr = self
                .lookup(parent, &segment)
                .await?
                .0
                .ok_or_else(|| not_found(Code::NotFound, "no such file or directory"))?;
            name = Some(segment);
        }
        Ok(Resolved { attr, parent, name })
    }

    /// Signs references before they leave the master, if the cluster has an access policy.
    pub(super) fn sign<'a>(&self, files: impl IntoIterator<Item = &'a mut FileRef>) {
        let signer = self
            .meta
            .policy()
            .map(|policy| self.signer.get_or_init(|| Signer::new(&policy.signing_key)));
        for file in files {
            file.live = self.live.of(&self.meta, file);
            file.path = self.path_of_held(file).unwrap_or_default();
            let Some(signer) = signer else { continue };
            // Workers may still cache files of a mount that is gone, and it may have been isolated.
            let mount = self.meta.mount(file.mount);
            file.is_isolated = mount.is_none_or(|mount| mount.spec.is_isolated());
            signer.sign(file);
        }
    }

    /// The value of [`FileRef::path`].
    fn path_of_held(&self, file: &FileRef) -> Option<Bytes> {
        file.scratch_content()?;
        let mount = self.meta.mount(file.mount);
        let mount = mount.filter(|it| !it.spec.is_scratch())?;
        let path = Bytes::from(self.meta.last_path(file.id.ino).ok()??);
        let within = path.strip_prefix(mount.spec.path.as_bytes())?;
        Some(path.slice_ref(within))
    }

    /// Where the under store gets a new file of a directory.
    pub fn new_file(&self, dir: Ino, name: &Name) -> Result<FileRef> {
        if self.meta.lookup(dir, name)?.is_some() {
            let text = format!("'{name}' already exists");
            return Err(Error::new(Code::AlreadyExists, text));
        }
        let state = self.meta.dir_state(dir)?.ok_or_else(|| unknown(dir))?;
        let none = || Error::new(Code::ReadOnly, "the directory only leads to mounts");
        let mount = state.mount.ok_or_else(none)?;
        if name.as_bytes() != Name::PROBE.as_bytes() {
            require_renamed(&self.meta, state.mount, &prefix_in(&state, name))?;
            require_outside_feed(&self.meta, state.mount, &prefix_in(&state, name))?;
            // The upload reports a store that cannot be opened.
            if let Ok(store) = self.mounts.store(mount)
                && self.mounts.is_writable(state.mount)
            {
                check_key(&*store, &[&state.prefix, name.as_bytes()].concat())?;
            }
        }
        let is_scratch = self
            .meta
            .mount(mount)
            .is_some_and(|mount| mount.spec.is_scratch());
        let prefix = if is_scratch {
            SCRATCH_PREFIX
        } else {
            &state.prefix
        };
        let file = FileRef::new(
            FileId {
                ino: Ino(0),
                version: ContentVersion(0),
            },
            mount,
            [prefix, name.as_bytes()].concat().into(),
            Fingerprint::default(),
        );
        let file = FileRef {
            live: self.live.of(&self.meta, &file),
            ..file
        };
        self.require_writable(&file).map(|()| file)
    }

    /// The reference of a file for a client that is going to replace the content. Unlike that of [`Namespace::file`],
    /// it has the key of the file's name, wherever the bytes are.
    pub fn file_to_write(&self, ino: Ino, open: bool) -> Result<FileRef> {
        let mut file = self.file(ino, open)?;
        if let Some(key) = awaited_key(&self.meta, ino)? {
            file.key = key.into();
            self.sign([&mut file]);
        }
        if !open {
            let prefix = [&file.key, b"/".as_slice()].concat();
            require_renamed(&self.meta, Some(file.mount), &prefix)?;
            self.require_writable(&file)?;
        }
        Ok(file)
    }

    /// A file that goes straight to the store has to wait for the row of its key, which is from before a change of options.
    fn require_writable(&self, file: &FileRef) -> Result<()> {
        let row = self.meta.outbox_row(file.mount, &file.key)?;
        let is_held = file.live.is_some() || is_ahead(&self.meta, Some(file.mount));
        if !is_held && row.is_some_and(|row| !row.wanted.is_held() && !row.is_refused()) {
            let text = "the store is still getting an earlier change of the name";
            return Err(Error::new(Code::Renaming, text));
        }
        Ok(())
    }

    /// Fails while the under store is following a rename of a directory, or of one above or below it.
    pub fn require_renamed(&self, dir: Ino) -> Result<()> {
        let state = self.meta.dir_state(dir)?;
        state.map_or(Ok(()), |state| {
            require_renamed(&self.meta, state.mount, &state.prefix)
        })
    }

    /// The present reference of a file whose key a rename has changed. Only for those who have a genuine old one.
    pub fn moved(&self, old: &FileRef) -> Result<Option<FileRef>> {
        let present = self.meta.file_ref(old.id.ino)?;
        let is_moved = |file: &FileRef| {
            file.id == old.id && (&file.key, &file.fingerprint) != (&old.key, &old.fingerprint)
        };
        let Some(mut file) = present.filter(is_moved) else {
            return Ok(None);
        };
        let mut genuine = old.clone();
        self.sign([&mut file, &mut genuine]);
        let is_genuine = genuine.signature == old.signature;
        Ok(is_genuine.then_some(file))
    }

    /// An inode of the tree with its first name.
    pub fn resolve_inode(&self, ino: Ino) -> Result<Resolved> {
        let (parent, name) = self.meta.parent(ino)?.ok_or_else(|| unknown(ino))?;
        let attr = self.meta.attr(ino)?.ok_or_else(|| unknown(ino))?;
        let name = Some(name);
        Ok(Resolved { attr, parent, name })
    }

    /// An inode with the name that it has or had last, unless that was in a directory which is gone.
    pub fn resolve_last_name(&self, ino: Ino) -> Result<Resolved> {
        let attr = self.meta.attr(ino)?.ok_or_else(|| unknown(ino))?;
        let (parent, name) = self.meta.last_parent(ino)?.unzip();
        let parent = parent.unwrap_or(Ino::ROOT);
        Ok(Resolved { attr, parent, name })
    }

    /// What a worker needs to fetch the file. A replaced or removed file is available only to clients that have
    /// it open.
    pub fn file(&self, ino: Ino, open: bool) -> Result<FileRef> {
        if !open {
            let Placed { attr, dir } = self.placed(ino)?;
            if attr.kind == FileKind::File && (attr.ino != ino || dir.is_none()) {
                let text = format!("the file with inode {ino} was replaced or removed");
                return Err(Error::new(Code::Stale, text));
            }
        }
        if let Some(mut file) = self.meta.file_ref(ino)? {
            self.sign([&mut file]);
            return Ok(file);
        }
        Err(match self.meta.attr(ino)?.map(|attr| attr.kind) {
            Some(FileKind::Directory) => {
                Error::new(Code::IsDirectory, format!("inode {ino} is a directory"))
            }
            Some(FileKind::File) | None => unknown(ino),
        })
    }
}

/// The key of a file's name, while the store has yet to get it there.
pub(crate) fn awaited_key(meta: &Meta, ino: Ino) -> Result<Option<Vec<u8>>> {
    if meta.is_elsewhere(ino)?
        && let Some((dir, name)) = meta.parent(ino)?
        && let Some(dir) = meta.dir_state(dir)?
    {
        return Ok(Some([&dir.prefix, name.as_bytes()].concat()));
    }
    Ok(None)
}

pub fn unknown(ino: Ino) -> Error {
    Error::new(
        Code::NotFound,
        format!("no file or directory has inode {ino}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_taken_apart() {
        let names = |path: &str| {
            segments(path.as_bytes()).map(|s| s.iter().map(Name::to_string).collect::<Vec<_>>())
        };
        assert_eq!(names("/").unwrap(), Vec::<String>::new());
        assert_eq!(names("/a//b/").unwrap(), ["a", "b"]);
        for path in ["", "a", "/a/../b", "/.", "/a\0"] {
            assert_eq!(
                names(path).unwrap_err().code,
                Code::InvalidArgument,
                "{path}"
            );
        }
    }
}
