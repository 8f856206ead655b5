//! Lets readers go on with a file of a directory store of which only the change time is new.

use super::{FileFill, Filler};
use crate::source::{Reach, schedule::Urgency};
use forebay_cache::CachedFile;
use forebay_types::{FileId, FileRef, PAGE_SIZE, Ranges};
use forebay_ufs::{is_of_directory, is_touched};
use quick_cache::sync::Cache;
use std::{ops::Range, os::unix::fs::FileExt as _, sync::Arc};

/// Files that are remembered, of each kind.
const REMEMBERED: usize = 16_384;

pub(super) struct Touches {
    /// The later versions from which files are filled.
    continued: Cache<FileId, Arc<FileRef>>,
    /// Files of which readers on this node have got bytes that were never cached, and so cannot be compared.
    bypassed: Cache<FileId, ()>,
}

impl Touches {
    pub(super) fn new() -> Touches {
        Touches {
            continued: Cache::new(REMEMBERED),
            bypassed: Cache::new(REMEMBERED),
        }
    }

    pub(super) fn continued(&self, id: FileId) -> Option<Arc<FileRef>> {
        self.continued.get(&id)
    }
}

impl Filler {
    /// Notes that a reader on this node gets bytes of a file past the cache.
    pub(crate) fn note_bypass(&self, file: &FileRef) {
        // A smaller one is read in one piece.
        if file.size() > PAGE_SIZE && is_of_directory(&file.fingerprint) {
            self.touches.bypassed.insert(file.id, ());
        }
    }

    /// Whether a file has pages of a later version. Those fit only what readers on this node have seen.
    pub(crate) fn is_continued(&self, id: FileId) -> bool {
        self.touches.continued(id).is_some()
    }

    /// For a version that the store no longer has. Returns whether the file can be filled from a later one.
    pub(super) async fn outlive_touch(&self, file_fill: &FileFill, missed: &FileRef) -> bool {
        if !is_of_directory(&missed.fingerprint) {
            return false;
        }
        let _alone = file_fill.fetching.write().await;
        let continued = self.touches.continued(missed.id);
        if continued.is_some_and(|it| it.fingerprint != missed.fingerprint) {
            return true;
        }
        let Some(present) = self.touched(missed).await else {
            return false;
        };
        let is_same = self.has_cached_bytes(&present, &file_fill.file).await == Some(true)
            && !self.touches.bypassed.contains_key(&missed.id);
        if is_same {
            self.touches.continued.insert(missed.id, present);
        }
        is_same
    }

    /// The present version of a file, if only its change time is new, and its mount is not frozen.
    async fn touched(&self, missed: &FileRef) -> Option<Arc<FileRef>> {
        let mounted = self.sources.mounted(missed.mount).await.ok()?;
        if mounted.spec().frozen().is_some() {
            return None;
        }
        let store = self.sources.store_of(missed.mount).await.ok()?;
        let fingerprint = store.stat(&missed.key).await.ok()?.fingerprint;
        is_touched(&missed.fingerprint, &fingerprint).then(|| {
            Arc::new(FileRef {
                fingerprint,
                ..missed.clone()
            })
        })
    }

    /// Whether a version has all bytes that are cached of a file. `None`: one of the two cannot be read.
    async fn has_cached_bytes(
        &self,
        version: &Arc<FileRef>,
        file: &Arc<CachedFile>,
    ) -> Option<bool> {
        let absent: Ranges = file.absent(0..file.size()).into_iter().collect();
        let cached: Vec<_> = absent.gaps(file.size()).collect();
        for range in cached {
            let mut at = range.start;
            let urgent = Urgency::new(true);
            let mut fetch = self
                .sources
                .fetch(version.clone(), range, Reach::Store, urgent);
            while let Some(piece) = fetch.next().await.ok()? {
                let end = at + piece.len() as u64;
                if self.read_cached(file, at..end).await? != piece {
                    return Some(false);
                }
                at = end;
            }
        }
        Some(true)
    }

    /// `None`: the disk fails. The range must be cached.
    pub(crate) async fn read_cached(
        &self,
        file: &Arc<CachedFile>,
        range: Range<u64>,
    ) -> Option<Vec<u8>> {
        let file = file.clone();
        let read = move || {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            let descriptor = file.file().ok()?;
            descriptor.read_exact_at(&mut bytes, range.start).ok()?;
            Some(bytes)
        };
        self.disk.blocking(read).await
    }
}
