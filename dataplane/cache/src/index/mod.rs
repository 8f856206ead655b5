//! The page index: the rows that the store keeps in its key-value store.
//!
//! | key | value |
//! |---|---|
//! | `f` inode version | [`FileRow`] |
//! | `f` inode version page | CRC32C of the page, 4 bytes, big end first |
//! | the same | or, of a partial page, its [`Pieces`]: 8 bytes of mask and 4 of sum |
//! | `k` inode version | [`Origin`]; absent for files that must stay in memory, and those of older versions |
//! | `n` inode version | empty: the file is pinned |
//! | `s` | [`ScrubMark`] |
//!
//! Numbers in keys are big-endian, so the pages of a file follow its row. A page's row is written
//! after its bytes, in one batch with the file's row if that is missing.
//!
//! Small files that are filled at the same time share a write (group commit). A crash loses those
//! whose rows were deferred, and they are fetched again.

pub(crate) mod stored;

use crate::file::{pages::PageSet, pieces::Pieces};
use forebay_kv::{Batch, Durability, Error, Kv};
use forebay_types::{ContentVersion, FileId, Fingerprint, Ino, MountId, PageIndex};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

const FILE: u8 = b'f';
const ORIGIN: u8 = b'k';
const PIN: u8 = b'n';
const SCRUB: u8 = b's';

/// With more pages than this, one range deletion is cheaper than single deletions.
const POINT_DELETES: u32 = 64;

/// Rows that are deferred at most: those of 64 files.
const MAX_DEFERRED: usize = 192;

/// The row of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FileRow {
    pub(crate) mount: MountId,
    pub(crate) size: u64,
    /// The identity of the file's tier.
    pub(crate) tier: u64,
}

/// Where a file came from, and when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) key: Vec<u8>,
    pub(crate) fingerprint: Fingerprint,
    /// Seconds since the Unix epoch.
    pub(crate) cached_s: u32,
}

/// How far the scrub has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubMark {
    /// When the last pass began, in seconds since the Unix epoch.
    pub started_s: u32,
    /// The file with which it goes on. `None`: it has ended.
    pub next: Option<FileId>,
}

fn encode(row: &impl Serialize) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(32);
    postcard::to_extend(row, &mut encoded).expect("plain values serialise");
    encoded
}

pub(crate) struct Index {
    kv: Arc<dyn Kv>,
    /// Rows that precede the next write. Locked while they are written.
    deferred: Mutex<Batch>,
    /// The number of [`Announcement`]s.
    announced: Arc<AtomicUsize>,
}

/// Says that the rows of a small file will follow soon.
pub(crate) struct Announcement(Arc<AtomicUsize>);

impl Drop for Announcement {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Drop for Index {
    fn drop(&mut self) {
        self.try_flush();
    }
}

fn key(kind: u8, id: FileId) -> Vec<u8> {
    let mut key = Vec::with_capacity(21);
    key.push(kind);
    key.extend_from_slice(&id.ino.0.to_be_bytes());
    key.extend_from_slice(&id.version.0.to_be_bytes());
    key
}

fn page_key(id: FileId, page: PageIndex) -> Vec<u8> {
    let mut key = key(FILE, id);
    key.extend_from_slice(&page.to_be_bytes());
    key
}

/// The file, and the remainder of the key.
fn parse(key: &[u8]) -> Option<(FileId, &[u8])> {
    let (ino, rest) = key.get(1..)?.split_first_chunk::<8>()?;
    let (version, rest) = rest.split_first_chunk::<8>()?;
    let id = FileId {
        ino: Ino(u64::from_be_bytes(*ino)),
        version: ContentVersion(u64::from_be_bytes(*version)),
    };
    Some((id, rest))
}

impl Index {
    pub(crate) fn new(kv: Arc<dyn Kv>) -> Index {
        Index {
            kv,
            deferred: Mutex::default(),
            announced: Arc::default(),
        }
    }

    /// Applies changes, which survive a crash of the process.
    pub(crate) fn write(&self, batch: &Batch) -> Result<(), Error> {
        if batch.is_empty() {
            return Ok(());
        }
        self.flush()?;
        self.kv.write(batch, Durability::Logged)
    }

    pub(crate) fn announce(&self) -> Announcement {
        self.announced.fetch_add(1, Relaxed);
        Announcement(Arc::clone(&self.announced))
    }

    /// Like [`Index::write`], but leaves the write to another announced file if there is one.
    pub(crate) fn write_announced(&self, mut batch: Batch, own: Announcement) -> Result<(), Error> {
        let mut deferred = self.deferred.lock();
        drop(own);
        let earlier = deferred.ops.len();
        deferred.ops.append(&mut batch.ops);
        if self.announced.load(Relaxed) > 0 && deferred.ops.len() < MAX_DEFERRED {
            return Ok(());
        }
        let written = self.kv.write(&deferred, Durability::Logged);
        deferred
            .ops
            .truncate(if written.is_ok() { 0 } else { earlier });
        written
    }

    /// Writes the deferred rows. If that fails, they stay for the next write.
    fn flush(&self) -> Result<(), Error> {
        let mut deferred = self.deferred.lock();
        if !deferred.is_empty() {
            self.kv.write(&deferred, Durability::Logged)?;
            deferred.ops.clear();
        }
        Ok(())
    }

    /// Writes the deferred rows, for a caller that can go on without them.
    pub(crate) fn try_flush(&self) {
        if let Err(error) = self.flush() {
            tracing::debug!(%error, "rows of cached files are still missing from the page index");
        }
    }

    pub(crate) fn put_file(batch: &mut Batch, id: FileId, row: FileRow) {
        batch.put(key(FILE, id), encode(&row));
    }

    pub(crate) fn put_origin(batch: &mut Batch, id: FileId, origin: &Origin) {
        batch.put(key(ORIGIN, id), encode(origin));
    }

    pub(crate) fn delete_origin(batch: &mut Batch, id: FileId) {
        batch.delete(key(ORIGIN, id));
    }

    pub(crate) fn put_page(batch: &mut Batch, id: FileId, page: PageIndex, crc: u32) {
        batch.put(page_key(id, page), crc.to_be_bytes());
    }

    pub(crate) fn put_pieces(batch: &mut Batch, id: FileId, page: PageIndex, pieces: Pieces) {
        let row = [&pieces.mask.to_be_bytes()[..], &pieces.sum.to_be_bytes()].concat();
        batch.put(page_key(id, page), row);
    }

    pub(crate) fn delete_page(batch: &mut Batch, id: FileId, page: PageIndex) {
        batch.delete(page_key(id, page));
    }

    pub(crate) fn put_pin(batch: &mut Batch, id: FileId) {
        batch.put(key(PIN, id), []);
    }

    pub(crate) fn delete_pin(batch: &mut Batch, id: FileId) {
        batch.delete(key(PIN, id));
    }

    /// Deletes all rows of a file with these cached pages.
    pub(crate) fn delete_file(batch: &mut Batch, id: FileId, pages: &PageSet, pinned: bool) {
        if pages.count() <= POINT_DELETES {
            batch.delete(key(FILE, id));
            for page in pages.iter() {
                Index::delete_page(batch, id, page);
            }
        } else {
            let start = key(FILE, id);
            let mut end = page_key(id, PageIndex::MAX);
            end.push(0);
            batch.delete_range(start..end);
        }
        if pinned {
            Index::delete_pin(batch, id);
        }
    }

    /// The checksum of a whole page.
    pub(crate) fn page(&self, id: FileId, page: PageIndex) -> Result<Option<u32>, Error> {
        self.try_flush();
        let value = self.kv.get(&page_key(id, page))?;
        Ok(value.and_then(|bytes| Some(u32::from_be_bytes(bytes.try_into().ok()?))))
    }

    /// `None` also if the row is unreadable.
    pub(crate) fn origin(&self, id: FileId) -> Option<Origin> {
        self.try_flush();
        postcard::from_bytes(&self.kv.get(&key(ORIGIN, id)).ok()??).ok()
    }

    pub(crate) fn scrub_mark(&self) -> Option<ScrubMark> {
        postcard::from_bytes(&self.kv.get(&[SCRUB]).ok()??).ok()
    }

    pub(crate) fn put_scrub_mark(batch: &mut Batch, mark: ScrubMark) {
        batch.put(vec![SCRUB], encode(&mark));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_read_back_and_pages_follow_their_file() {
        let id = FileId {
            ino: Ino(7),
            version: ContentVersion(1 << 40),
        };
        let row = FileRow {
            mount: MountId(3),
            size: 1 << 33,
            tier: u64::MAX,
        };
        let mut batch = Batch::default();
        Index::put_file(&mut batch, id, row);
        Index::put_page(&mut batch, id, 0, 0xdead_beef);
        let mut last = Vec::new();

        for op in &batch.ops {
            let forebay_kv::Op::Put(key, _) = op else {
                panic!("only puts");
            };
            assert!(*key > last);
            last.clone_from(key);
        }
        let index = Index::new(Arc::new(forebay_kv::MemKv::new()));
        index.write(&batch).unwrap();
        let stored = index.stored(None).next().unwrap().unwrap();
        assert_eq!(
            (
                stored.id,
                stored.row,
                stored.pages,
                index.page(id, 0).unwrap()
            ),
            (id, Some(row), vec![(0, None)], Some(0xdead_beef))
        );
    }

    #[test]
    fn damaged_rows_are_told_apart() {
        let id = FileId {
            ino: Ino(7),
            version: ContentVersion(1),
        };
        let index = Index::new(Arc::new(forebay_kv::MemKv::new()));
        let mut batch = Batch::default();
        batch.put(b"f123".to_vec(), []);
        batch.put(key(FILE, id), []);
        batch.put(page_key(id, 1), *b"123");
        index.write(&batch).unwrap();
        for stored in index.stored(None) {
            index.write(&stored.unwrap().deletions(true)).unwrap();
        }
        assert_eq!(index.kv.scan(b"a"..b"z").count(), 0);
    }
}
