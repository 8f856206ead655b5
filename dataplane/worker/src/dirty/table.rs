//! The dirty files of a worker in memory. Their records on disk are the truth; the rest ends with the process.

use super::queue::Schedule;
use crate::replica::sums::Sums;
use bytes::Bytes;
use forebay_client::Hold;
use forebay_proto::v1::{DirtyFiles, PendingFile};
use forebay_types::{Attr, ContentId, Fingerprint, MountId, Ranges, SCRATCH_PREFIX};
use std::{
    borrow::Borrow,
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    hash::{BuildHasher as _, Hash, RandomState},
    sync::Arc,
    time::{Duration, Instant},
};

/// Most directories of a mount in a heartbeat, and their greatest depth.
const MAX_DIRECTORIES: usize = 32;
const MAX_DEPTH: usize = 8;
/// Recovered replicas that are remembered for the return of their origin.
const MAX_RECOVERED: usize = 16_384;
/// How long the space of a removed large file may stay taken. Its FUSE host keeps it open for the next edit.
const LINGERING: Duration = Hold::REUSED_WITHIN.saturating_add(Duration::from_secs(3));

/// Dirty files of this node, and replicas, beyond which `close` waits for the under store.
const MAX_FILES: [usize; 2] = [32_768, 65_536];

/// A dirty file of this node, or a replica.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) content: ContentId,
    pub(crate) row: PendingFile,
    pub(crate) size: u64,
    /// What the under store has since an upload of this content.
    pub(crate) uploaded: Option<Fingerprint>,
    /// Why its last upload failed.
    pub(crate) error: Option<String>,
    /// Since when the origin of a replica has not answered.
    pub(crate) silent_since: Option<Instant>,
    /// Its owner is gone, so this worker stores it. It no longer changes.
    pub(crate) is_orphan: bool,
    pub(super) schedule: Schedule,
    /// Of a replica, if they are known.
    pub(crate) sums: Option<Arc<Sums>>,
    /// If known: where it differs from the version that its record continues.
    pub(crate) edits: Option<Ranges>,
    pub(super) sharing: Sharing,
}

/// Who has a held content besides its writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sharing {
    Nobody,
    /// Nobody, and since then no file has had it.
    Replaced(Instant),
    /// A reader, an upload or the cache may have it for ever.
    Read,
    /// Its writer is changing it again.
    Reclaimed,
}

impl Entry {
    pub(crate) fn new(content: ContentId, row: PendingFile, size: u64) -> Entry {
        Entry {
            content,
            row,
            size,
            uploaded: None,
            error: None,
            silent_since: None,
            is_orphan: false,
            schedule: Schedule::default(),
            sums: None,
            edits: None,
            sharing: Sharing::Read,
        }
    }

    pub(crate) fn mount(&self) -> MountId {
        MountId(self.row.file.as_ref().map_or(0, |file| file.mount))
    }

    pub(crate) fn key(&self) -> &[u8] {
        self.row.file.as_ref().map_or(&[], |file| &file.key)
    }

    /// Otherwise it is no content of any file.
    pub(super) fn has_name(&self) -> bool {
        self.row
            .file
            .as_ref()
            .is_some_and(|file| file.name.is_some())
    }

    /// The key of its directory with the slash, cut to `depth` names.
    fn directory(&self, depth: usize) -> &[u8] {
        let slashes = (1..).zip(self.key()).filter(|(_, byte)| **byte == b'/');
        &self.key()[..slashes.take(depth).last().map_or(0, |(end, _)| end)]
    }

    /// Whether it is a later content of the same file, written on the same node.
    pub(crate) fn supersedes(&self, other: &Entry) -> bool {
        self.has_name()
            && self.row.number > other.row.number
            && (self.key(), &self.row.uri, self.row.origin)
                == (other.key(), &other.row.uri, other.row.origin)
            && self.serial() == other.serial()
    }

    /// The serial number of a file whose key does not identify it: the masters rename scratch files and held ones.
    fn serial(&self) -> Option<u64> {
        let attr = self.row.file.as_ref()?.attr.map(Attr::from)?;
        (self.row.content != 0 || self.key().starts_with(SCRATCH_PREFIX)).then_some(attr.serial.0)
    }

    pub(crate) fn dirty(&self) -> DirtyFiles {
        let counts = !self.row.is_replica || self.is_orphan || self.silent_since.is_some();
        DirtyFiles {
            prefix: Bytes::new(),
            is_summary: false,
            files: counts.into(),
            bytes: if counts { self.size } else { 0 },
            oldest_ns: self.row.since_ns,
            newest_ns: self.row.since_ns,
            failed: self.error.is_some().into(),
            error: self.error.clone().unwrap_or_default(),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Table {
    /// Rows change only by [`Table::put`] and [`Table::remove`], which keep the indexes.
    pub(super) entries: HashMap<ContentId, Entry>,
    by_id: Index<u64>,
    by_key: Index<Bytes>,
    by_name: Index<u64>,
    /// As in [`MAX_FILES`].
    counts: [usize; 2],
    /// The number of the next record.
    pub(crate) next: u64,
    /// Changes whenever files may have been lost. Until then, a missing file was stored or removed.
    pub(crate) incarnation: u64,
    pub(crate) recovered: VecDeque<u64>,
    /// The worker is stopping, and accepts no more.
    pub(crate) is_draining: bool,
    /// When the last large file has ended.
    ended: Option<Instant>,
}

type Index<K> = HashMap<K, Vec<ContentId>>;

fn unindex<K: Borrow<Q> + Hash + Eq, Q: Hash + Eq + ?Sized>(
    index: &mut Index<K>,
    key: &Q,
    content: ContentId,
) {
    if let Some(contents) = index.get_mut(key) {
        contents.retain(|it| *it != content);
        if contents.is_empty() {
            index.remove(key);
        }
    }
}

pub(crate) fn random_id() -> u64 {
    RandomState::new().hash_one(0)
}

impl Default for Table {
    fn default() -> Table {
        Table {
            entries: HashMap::new(),
            by_id: Index::new(),
            by_key: Index::new(),
            by_name: Index::new(),
            counts: [0; 2],
            next: 0,
            incarnation: random_id(),
            recovered: VecDeque::new(),
            is_draining: false,
            ended: None,
        }
    }
}

impl Table {
    pub(super) fn put(&mut self, entry: Entry) {
        self.remove(entry.content);
        self.by_id
            .entry(entry.row.id)
            .or_default()
            .push(entry.content);
        self.by_key
            .entry(Bytes::copy_from_slice(entry.key()))
            .or_default()
            .push(entry.content);
        self.by_name
            .entry(entry.row.content)
            .or_default()
            .push(entry.content);
        self.counts[usize::from(entry.row.is_replica)] += 1;
        self.entries.insert(entry.content, entry);
    }

    pub(super) fn remove(&mut self, content: ContentId) -> Option<Entry> {
        let entry = self.entries.remove(&content)?;
        unindex(&mut self.by_id, &entry.row.id, content);
        unindex(&mut self.by_key, entry.key(), content);
        unindex(&mut self.by_name, &entry.row.content, content);
        self.counts[usize::from(entry.row.is_replica)] -= 1;
        Some(entry)
    }

    /// Removes a file that is about to be deleted.
    pub(super) fn end(&mut self, content: ContentId) {
        let removed = self.remove(content);
        if removed.is_some_and(|entry| entry.size > Hold::REUSED_ABOVE) {
            self.ended = Some(Instant::now());
        }
    }

    pub(super) fn has_room_for(&self, content: ContentId, is_replica: bool) -> bool {
        let kind = usize::from(is_replica);
        self.counts[kind] < MAX_FILES[kind] || self.entries.contains_key(&content)
    }

    /// As [`Table::held`], for somebody who is going to read it.
    pub(crate) fn share(&mut self, id: u64) -> Option<&Entry> {
        let content = self.held(id)?.content;
        let entry = self.entries.get_mut(&content)?;
        entry.sharing = Sharing::Read;
        Some(entry)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The file of this worker that the masters may know by this id.
    pub(crate) fn held(&self, id: u64) -> Option<&Entry> {
        let named = self.by_name.get(&id)?.iter().map(|it| &self.entries[it]);
        named
            .into_iter()
            .find(|entry| !entry.row.is_replica && entry.sharing != Sharing::Reclaimed)
    }

    pub(crate) fn has_id(&self, id: u64) -> bool {
        self.by_id.contains_key(&id)
    }

    pub(crate) fn with_id(&self, id: u64) -> Vec<Entry> {
        self.indexed(self.by_id.get(&id))
    }

    /// In all mounts.
    pub(crate) fn with_key(&self, key: &[u8]) -> Vec<Entry> {
        self.indexed(self.by_key.get(key))
    }

    fn indexed(&self, contents: Option<&Vec<ContentId>>) -> Vec<Entry> {
        in_order(contents.into_iter().flatten().map(|it| &self.entries[it]))
    }

    /// The matching entries, in the order in which they were first kept.
    pub(crate) fn select(&self, is_wanted: impl Fn(&Entry) -> bool) -> Vec<Entry> {
        in_order(self.entries.values().filter(|entry| is_wanted(entry)))
    }

    /// The current state of an entry. Inode numbers are reused, ids are not.
    pub(crate) fn current(&mut self, of: &Entry) -> Option<&mut Entry> {
        self.entries
            .get_mut(&of.content)
            .filter(|entry| entry.row.id == of.row.id)
    }

    pub(crate) fn note_recovered(&mut self, id: u64) {
        self.recovered.push_front(id);
        self.recovered.truncate(MAX_RECOVERED);
    }

    /// The entries that the under stores lack, as far as anybody knows.
    pub(crate) fn unstored(&self) -> impl Iterator<Item = &Entry> {
        let all = self.entries.values();
        all.filter(|entry| !entry.row.is_clean || entry.is_orphan)
    }

    /// Whether a file other than `own` is about to give up its space.
    pub(crate) fn frees_space_beside(&self, own: ContentId) -> bool {
        let mut others = self.entries.values().filter(|entry| entry.content != own);
        let lingers = self.ended.is_some_and(|at| at.elapsed() < LINGERING);
        lingers || others.any(|entry| entry.error.is_none())
    }

    pub(crate) fn total(&self) -> Option<DirtyFiles> {
        DirtyFiles::total(self.unstored().map(Entry::dirty))
    }

    /// The dirty files of each mount, by directories that are as deep as their number allows.
    pub(crate) fn report(&self) -> BTreeMap<MountId, Vec<DirtyFiles>> {
        let mut mounts = BTreeMap::<_, Vec<_>>::new();
        for entry in self.unstored() {
            mounts.entry(entry.mount()).or_default().push(entry);
        }
        mounts
            .into_iter()
            .map(|(mount, entries)| (mount, by_directory(entries)))
            .collect()
    }
}

fn in_order<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<Entry> {
    let mut found: Vec<_> = entries.cloned().collect();
    found.sort_by_key(|entry| (entry.row.since_ns, entry.row.number));
    found
}

fn by_directory(mut entries: Vec<&Entry>) -> Vec<DirtyFiles> {
    let count = |depth| {
        entries
            .iter()
            .map(|entry| entry.directory(depth))
            .collect::<HashSet<_>>()
            .len()
    };
    let depth = (1..=MAX_DEPTH)
        .rfind(|depth| count(*depth) <= MAX_DIRECTORIES)
        .unwrap_or(0);
    entries.sort_by_key(|entry| entry.directory(depth));
    let groups = entries.chunk_by(|a, b| a.directory(depth) == b.directory(depth));
    let sum = |group: &[&Entry]| {
        Some(DirtyFiles {
            prefix: Bytes::copy_from_slice(group[0].directory(depth)),
            is_summary: group
                .iter()
                .any(|entry| entry.directory(usize::MAX) != entry.directory(depth)),
            ..DirtyFiles::total(group.iter().map(|entry| entry.dirty()))?
        })
    };
    groups.filter_map(sum).collect()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use forebay_proto::v1::DraftRow;

    pub(crate) fn entry(key: &str, size: u64) -> Entry {
        let file = Some(DraftRow {
            key: key.to_owned().into(),
            name: Some(key.to_owned().into()),
            ..DraftRow::default()
        });
        let content = ContentId::of(&tempfile::tempfile().unwrap()).unwrap();
        Entry::new(
            content,
            PendingFile {
                file,
                ..PendingFile::default()
            },
            size,
        )
    }

    #[test]
    fn many_directories_are_reported_by_their_parents() {
        let keys = (0..40)
            .map(|n| format!("ns/a/{n}/file"))
            .chain(["ns/b/file".into(), "top".into()]);
        let entries: Vec<_> = keys.map(|key| entry(&key, 10)).collect();
        let report = by_directory(entries.iter().collect());
        let report: Vec<_> = report
            .iter()
            .map(|dirty| (&dirty.prefix[..], dirty.bytes))
            .collect();
        assert_eq!(report, [(&b""[..], 10), (b"ns/a/", 400), (b"ns/b/", 10)]);
    }
}
