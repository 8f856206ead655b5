//! The inode table, and its rows in memory.

use super::{
    access::InodeAccess,
    etag::Etag,
    extension::{Extension, Object},
    schema,
    stamp::Stamp,
};
use crate::error::{Error, Result};
use bytes::Bytes;
use forebay_kv::Read;
use forebay_types::{
    Access, Attr, ContentVersion, Details, FileId, FileKind, FileRef, Fingerprint, Ino, MountId,
    MountSpec, Name, SCRATCH_PREFIX,
};
use quick_cache::{
    Weighter,
    sync::{Cache, GuardResult},
};
use serde::{Deserialize, Serialize};
use std::{ops::ControlFlow, sync::Arc};

/// For the top of a scratch mount. As in `/tmp`, everybody creates names and removes only their own.
pub(crate) const SCRATCH_ACCESS: Access = Access {
    mode: 0o1777,
    uid: 0,
    gid: 0,
};
/// Under stores replace files as a whole, and a replaced file is a new inode, so an inode has one version.
const ONLY_VERSION: ContentVersion = ContentVersion(1);

/// A row of the inode table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct InodeRow {
    /// `None` for the root and former roots.
    pub(crate) place: Option<Place>,
    pub(crate) mtime: Stamp,
    pub(crate) access: InodeAccess,
    pub(crate) body: Body,
    /// Encoded only if there is one, and read by [`decode`]. Earlier versions ignore it.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    pub(crate) extension: Option<Box<Extension>>,
}

/// Parent directory and own name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Place {
    pub(crate) parent: Ino,
    pub(crate) name: Name,
    /// The name no longer leads here: an orphan.
    pub(crate) gone: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Body {
    File(File),
    Directory(Directory),
}

/// A file. In a scratch mount, its etag names its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct File {
    pub(crate) size: u64,
    pub(crate) version: ContentVersion,
    pub(crate) mount: MountId,
    /// The time in the fingerprint.
    pub(crate) changed: Stamp,
    pub(crate) etag: Etag,
}

/// Where a directory's entries come from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Directory {
    pub(crate) owner: Option<Owner>,
    /// When the last complete listing started. `None`: never listed, or to be listed again.
    pub(crate) synced_ns: Option<i64>,
    /// Whether a listing was ever complete. Only then clients may have cached names.
    pub(crate) listed: bool,
}

/// The mount of a directory, and its key in the under store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) mount: MountId,
    /// Empty, or ending in `/`. `None` in a scratch mount, where a directory can be renamed without changing
    /// anything below.
    pub(crate) prefix: Option<Bytes>,
}

impl Owner {
    /// For the top of a mount.
    pub(crate) fn top(mount: MountId, spec: &MountSpec) -> Owner {
        Owner {
            mount,
            prefix: (!spec.is_scratch()).then(Bytes::new),
        }
    }

    /// For a directory below.
    pub(crate) fn child(&self, name: &Name) -> Owner {
        let prefix = self.prefix.as_ref().map(|above| {
            let mut prefix = Vec::with_capacity(above.len() + name.as_bytes().len() + 1);
            prefix.extend_from_slice(above);
            prefix.extend_from_slice(name.as_bytes());
            prefix.push(b'/');
            prefix.into()
        });
        Owner {
            mount: self.mount,
            prefix,
        }
    }

    pub(crate) fn is_scratch(&self) -> bool {
        self.prefix.is_none()
    }
}

impl InodeRow {
    /// `None` if a client has set the attributes.
    pub(crate) fn stored_mtime_ns(&self) -> Option<i64> {
        self.access.set.is_none().then_some(self.mtime.0)
    }

    /// The modification time of a file that was found in the under store, also after the rename of its directory. What
    /// clients publish has a serial number or a change time.
    pub(crate) fn outside_mtime_ns(&self) -> Option<i64> {
        let details = self.extension.as_ref().map(|it| &it.details);
        let is_published = details.is_some_and(|it| it.serial.is_some() || it.ctime_ns.is_some());
        let is_untouched = self.access.set.is_none() && self.elsewhere().is_none();
        (is_untouched || !is_published).then_some(self.mtime.0)
    }

    /// When the under store got the file under its present key.
    pub(crate) fn uploaded_ns(&self) -> i64 {
        let recorded = self
            .extension
            .as_ref()
            .and_then(|it| it.object.uploaded_ns.or(it.details.ctime_ns));
        recorded.unwrap_or(self.mtime.0)
    }

    pub(crate) fn directory(place: Option<Place>, mtime_ns: i64, owner: Option<Owner>) -> InodeRow {
        let directory = Directory {
            owner,
            synced_ns: None,
            listed: false,
        };
        InodeRow {
            place,
            mtime: Stamp(mtime_ns),
            access: InodeAccess::default(),
            body: Body::Directory(directory),
            extension: None,
        }
    }

    pub(crate) fn file(
        place: Place,
        mtime_ns: i64,
        mount: MountId,
        fingerprint: &Fingerprint,
    ) -> InodeRow {
        let file = File {
            size: fingerprint.size,
            version: ONLY_VERSION,
            mount,
            changed: Stamp(fingerprint.mtime_ns),
            etag: fingerprint.etag.as_str().into(),
        };
        InodeRow {
            place: Some(place),
            mtime: Stamp(mtime_ns),
            access: InodeAccess::default(),
            body: Body::File(file),
            extension: None,
        }
    }

    /// The key that has the content of a file, if that is not its own.
    pub(crate) fn elsewhere(&self) -> Option<&Bytes> {
        self.extension.as_ref()?.object.elsewhere.as_ref()
    }

    /// `parent` is the directory that the file is or was in.
    pub(crate) fn file_ref(&self, ino: Ino, parent: &Directory) -> Option<FileRef> {
        let file = self.as_file()?;
        let key = match (self.elsewhere(), &parent.owner.as_ref()?.prefix) {
            (Some(key), _) => key.clone(),
            (None, Some(prefix)) => [prefix, self.place.as_ref()?.name.as_bytes()]
                .concat()
                .into(),
            // It stays the same when the file is renamed.
            (None, None) => Bytes::from_static(SCRATCH_PREFIX),
        };
        let id = FileId {
            ino,
            version: file.version,
        };
        Some(FileRef::new(id, file.mount, key, file.fingerprint()))
    }

    pub(crate) fn kind(&self) -> FileKind {
        match &self.body {
            Body::File(_) => FileKind::File,
            Body::Directory(_) => FileKind::Directory,
        }
    }

    pub(crate) fn as_directory(&self) -> Option<&Directory> {
        match &self.body {
            Body::Directory(directory) => Some(directory),
            Body::File(_) => None,
        }
    }

    pub(crate) fn as_file(&self) -> Option<&File> {
        match &self.body {
            Body::File(file) => Some(file),
            Body::Directory(_) => None,
        }
    }

    /// Its directories and names, the first one first. An orphan has none.
    pub(crate) fn names(&self) -> impl Iterator<Item = (Ino, &Name)> {
        let first = self.place.as_ref().filter(|place| !place.gone);
        let links = self.links().iter().filter(move |_| first.is_some());
        let first = first.map(|place| (place.parent, &place.name));
        first
            .into_iter()
            .chain(links.map(|(dir, name)| (*dir, name)))
    }

    /// Its names beside the first one.
    pub(crate) fn links(&self) -> &[(Ino, Name)] {
        self.extension
            .as_ref()
            .map_or(&[], |extension| &extension.links)
    }

    /// Whether the inode has this name.
    pub(crate) fn is_at(&self, dir: Ino, name: &Name) -> bool {
        self.names().any(|own| own == (dir, name))
    }

    /// Returns the changed row; a file stays as it is.
    pub(crate) fn with_directory(&self, change: impl FnOnce(&mut Directory)) -> InodeRow {
        let mut row = self.clone();
        if let Body::Directory(directory) = &mut row.body {
            change(directory);
        }
        row
    }

    /// Returns the row with a changed extension.
    pub(crate) fn with_extension(mut self, change: impl FnOnce(&mut Extension)) -> InodeRow {
        let mut extension = self.extension.take().unwrap_or_default();
        change(&mut extension);
        self.extension = Some(extension).filter(|extension| **extension != Extension::default());
        self
    }

    /// Returns the row after a change of its content or names.
    pub(crate) fn modified_at(&self, mtime_ns: i64) -> InodeRow {
        let mut row = self.clone();
        row.mtime = Stamp(mtime_ns);
        if let Some(extension) = &mut row.extension {
            extension.details.ctime_ns = None;
            extension.object = Object::default();
        }
        row
    }

    /// The details for an inode that continues this one, whose number is `ino`.
    pub(crate) fn details(&self, ino: Ino) -> Details {
        let own = self.extension.as_ref().map(|extension| &extension.details);
        let mut details = own.cloned().unwrap_or_default();
        details.serial.get_or_insert(ino);
        details
    }

    /// The mount that it belongs to.
    pub(crate) fn mount(&self) -> Option<MountId> {
        match &self.body {
            Body::File(file) => Some(file.mount),
            Body::Directory(directory) => Some(directory.owner.as_ref()?.mount),
        }
    }

    /// `ino` as clients know it.
    pub(crate) fn attr(&self, ino: Ino) -> Attr {
        let (size, version) = match &self.body {
            Body::File(file) => (file.size, file.version),
            Body::Directory(_) => (0, ContentVersion(0)),
        };
        let kind = self.kind();
        let access = self.access.own(kind);
        let mut attr = Attr {
            size,
            mode: access.mode,
            uid: access.uid,
            gid: access.gid,
            version,
            ..Attr::new(ino, kind, self.mtime.0)
        };
        if let Some(extension) = &self.extension {
            extension.apply(&mut attr);
        }
        attr
    }

    fn weight(&self) -> u64 {
        let place = self
            .place
            .as_ref()
            .map_or(0, |place| place.name.as_bytes().len());
        let body = match &self.body {
            Body::File(File {
                etag: Etag::Text(text),
                ..
            }) => text.len(),
            Body::File(_) => 0,
            Body::Directory(directory) => directory
                .owner
                .as_ref()
                .and_then(|owner| owner.prefix.as_ref())
                .map_or(0, Bytes::len),
        };
        let extension = self.extension.as_deref().map_or(0, Extension::weight);
        (size_of::<InodeRow>() + OVERHEAD + place + body + extension) as u64
    }
}

impl File {
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        Fingerprint {
            size: self.size,
            mtime_ns: self.changed.0,
            etag: self.etag.to_string(),
        }
    }

    /// For the same content under another key.
    pub(crate) fn set_fingerprint(&mut self, fingerprint: &Fingerprint) {
        self.changed = Stamp(fingerprint.mtime_ns);
        self.etag = fingerprint.etag.as_str().into();
    }

    /// Whether the under store still has this content.
    pub(crate) fn matches(&self, fingerprint: &Fingerprint) -> bool {
        self.size == fingerprint.size
            && self.changed.0 == fingerprint.mtime_ns
            && self.etag == Etag::from(fingerprint.etag.as_str())
    }
}

/// Reads past the cache.
pub(crate) fn get(reader: &dyn Read, ino: Ino) -> Result<Option<InodeRow>> {
    reader
        .get(&schema::inode(ino))?
        .map(|bytes| decode(&bytes))
        .transpose()
}

pub(crate) fn decode(bytes: &[u8]) -> Result<InodeRow> {
    let damaged = |error| Error::Damaged(format!("inode: {error:?}"));
    let (mut row, rest) = postcard::take_from_bytes::<InodeRow>(bytes).map_err(damaged)?;
    if !rest.is_empty() {
        let (extension, rest) = postcard::take_from_bytes(rest).map_err(damaged)?;
        row.extension = extension;
        if let Some(extension) = row.extension.as_mut().filter(|_| !rest.is_empty()) {
            if rest[0] == 0 {
                let (object, rest) = postcard::take_from_bytes(rest).map_err(damaged)?;
                extension.object = object;
                if !rest.is_empty() {
                    extension.object.elsewhere = schema::decode(rest, "source of an inode")?;
                }
            } else {
                extension.links = schema::decode(rest, "links of an inode")?;
            }
        }
    }
    Ok(row)
}

/// In the order of `inos`.
pub(crate) fn get_many(reader: &dyn Read, inos: &[Ino]) -> Result<Vec<Option<InodeRow>>> {
    read_many(reader, inos, |_, row| row)
}

/// Calls `want` for each row; returns the results in the order of `inos`. Rows that are close together, as in a
/// directory that was loaded at once, are read with a scan, which costs a fraction of single lookups.
pub(crate) fn read_many<T: Clone>(
    reader: &dyn Read,
    inos: &[Ino],
    want: impl Fn(Ino, InodeRow) -> T,
) -> Result<Vec<Option<T>>> {
    let mut order: Vec<usize> = (0..inos.len()).collect();
    order.sort_unstable_by_key(|at| inos[*at]);
    let mut rows = vec![None; inos.len()];
    let mut singles = Vec::new();
    for run in order.chunk_by(|a, b| inos[*b].0 - inos[*a].0 <= GAP) {
        if run.len() < RUN {
            singles.extend_from_slice(run);
            continue;
        }
        let range = schema::inodes(inos[run[0]], inos[run[run.len() - 1]]);
        let mut wanted = run.iter().peekable();
        let mut take = |key: &[u8], value: &[u8]| -> Result<()> {
            let ino = schema::inode_of(key)?;
            while wanted.next_if(|at| inos[**at] < ino).is_some() {}
            while let Some(at) = wanted.next_if(|at| inos[**at] == ino) {
                rows[*at] = Some(want(ino, decode(value)?));
            }
            Ok(())
        };
        let mut ended = Ok(());
        let visitor = &mut |key: &[u8], value: &[u8]| {
            ended = take(key, value);
            match ended {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            }
        };
        reader.visit(range.start.as_slice()..range.end.as_slice(), visitor)?;
        ended?;
    }
    let keys: Vec<_> = singles.iter().map(|at| schema::inode(inos[*at])).collect();
    for (at, value) in singles.iter().zip(reader.multi_get(&keys)?) {
        if let Some(bytes) = value {
            rows[*at] = Some(want(inos[*at], decode(&bytes)?));
        }
    }
    Ok(rows)
}

/// Shorter runs are looked up one by one.
const RUN: usize = 16;
/// A larger gap ends a run: skipping a row costs a thirtieth of a lookup.
const GAP: u64 = 24;

/// Memory per cached row in addition to its bytes: the reference count, the rounding of two allocations, and
/// the tables of the cache.
const OVERHEAD: usize = 112;

#[derive(Clone)]
struct Bytewise;

impl Weighter<Ino, Arc<InodeRow>> for Bytewise {
    fn weight(&self, _ino: &Ino, row: &Arc<InodeRow>) -> u64 {
        row.weight()
    }
}

/// Cached rows, limited in bytes. Reads fill the cache; apply removes or replaces the rows that it has changed
/// after each commit. A read that started before the commit cannot insert its old row afterwards, because its
/// placeholder is gone.
pub(crate) struct InodeCache {
    rows: Cache<Ino, Arc<InodeRow>, Bytewise>,
}

impl InodeCache {
    pub(crate) fn new(bytes: u64) -> InodeCache {
        let items = (bytes / (size_of::<InodeRow>() + OVERHEAD + 16) as u64) as usize;
        InodeCache {
            rows: Cache::with_weighter(items, bytes, Bytewise),
        }
    }

    /// `reader` must be the live store.
    pub(crate) fn load(&self, reader: &dyn Read, ino: Ino) -> Result<Option<Arc<InodeRow>>> {
        let guard = match self.rows.get_value_or_guard(&ino, None) {
            GuardResult::Value(row) => return Ok(Some(row)),
            GuardResult::Guard(guard) => guard,
            GuardResult::Timeout => return Ok(get(reader, ino)?.map(Arc::new)),
        };
        let Some(row) = get(reader, ino)?.map(Arc::new) else {
            return Ok(None);
        };
        // Fails if apply has changed the row meanwhile: then the old row is not cached.
        let _ = guard.insert(row.clone());
        Ok(Some(row))
    }

    pub(crate) fn forget(&self, ino: Ino) {
        self.rows.remove(&ino);
    }

    /// Caches a row that was just committed.
    pub(crate) fn renew(&self, ino: Ino, row: Arc<InodeRow>) {
        self.rows.insert(ino, row);
    }

    /// Like [`InodeCache::renew`], but only if the old row is cached: new files must not push out those in use.
    pub(crate) fn replace(&self, ino: Ino, row: Arc<InodeRow>) {
        if self.rows.replace(ino, row, true).is_err() {
            self.forget(ino);
        }
    }
}

#[cfg(test)]
mod tests;
