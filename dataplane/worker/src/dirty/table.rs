//! The dirty files of a worker in memory. Their records on disk are the truth; the rest ends with the process.

use super::queue::Schedule;
use crate::replica::sums::Sums;
use bytes::Bytes;
use forebay_proto::v1::{DirtyFiles, PendingFile};
use forebay_types::{Attr, ContentId, Fingerprint, MountId, SCRATCH_PREFIX};
use std::{
    borrow::Borrow,
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    hash::{BuildHasher as _, Hash, RandomState},
    sync::Arc,
    time::Instant,
};

/// Most directories of a mount in a heartbeat, and their greatest depth.
const MAX_DIRECTORIES: usize = 32;
const MAX_DEPTH: usize = 8;
/// Recovered replicas that are remembered for the return of their origin.
const MAX_RECOVERED: usize = 16_384;

/// Most dirty files of this node, because each occupies a descriptor of the process that wrote it; and most replicas.
const MAX_FILES: [usize; 2] = [1024, 4096];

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
        }
    }

    pub(crate) fn mount(&self) -> MountId {
        MountId(self.row.file.as_ref().map_or(0, |file| file.mount))
    }

    pub(crate) fn key(&self) -> &[u8] {
        self.row.file.as_ref().map_or(&[], |file| &file.key)
    }

    /// The key of its directory with the slash, cut to `depth` names.
    fn directory(&self, depth: usize) -> &[u8] {
        let slashes = (1..).zip(self.key()).filter(|(_, byte)| **byte == b'/');
        &self.key()[..slashes.take(depth).last().map_or(0, |(end, _)| end)]
    }

    /// Whether it is a later content of the same file, written on the same node.
    pub(crate) fn supersedes(&self, other: &Entry) -> bool {
        self.row.number > other.row.number
            && (self.key(), &self.row.uri, self.row.origin)
                == (other.key(), &other.row.uri, other.row.origin)
            && self.scratch_serial() == other.scratch_serial()
    }

    /// The serial number of a scratch file, whose key does not identify it.
    fn scratch_serial(&self) -> Option<u64> {
        let attr = self.row.file.as_ref()?.attr.map(Attr::from)?;
        self.key()
            .starts_with(SCRATCH_PREFIX)
            .then_some(attr.serial.0)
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
    /// As in [`MAX_FILES`].
    counts: [usize; 2],
    /// The number of the next record.
    pub(crate) next: u64,
    /// Changes whenever files may have been lost. Until then, a missing file was stored or removed.
    pub(crate) incarnation: u64,
    pub(crate) recovered: VecDeque<u64>,
    /// The worker is stopping, and accepts no more.
    pub(crate) is_draining: bool,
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
            counts: [0; 2],
            next: 0,
            incarnation: random_id(),
            recovered: VecDeque::new(),
            is_draining: false,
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
        self.counts[usize::from(entry.row.is_replica)] += 1;
        self.entries.insert(entry.content, entry);
    }

    pub(super) fn remove(&mut self, content: ContentId) -> Option<Entry> {
        let entry = self.entries.remove(&content)?;
        unindex(&mut self.by_id, &entry.row.id, content);
        unindex(&mut self.by_key, entry.key(), content);
        self.counts[usize::from(entry.row.is_replica)] -= 1;
        Some(entry)
    }

    /// An empty file always has room: it may be a marker, which must not be stored before its data.
    pub(super) fn has_room_for(&self, entry: &Entry) -> bool {
        let kind = usize::from(entry.row.is_replica);
        self.counts[kind] < MAX_FILES[kind]
            || entry.size == 0
            || self.entries.contains_key(&entry.content)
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
