//! Verifies the checksums of pages before their first use, and before they are copied.

use crate::{
    CachedFile, Error, Store,
    file::{
        pages::PageSet,
        pieces::{self, Pieces},
    },
    index::Index,
};
use forebay_kv::Batch;
use forebay_types::PageIndex;
use std::{
    fs::File,
    io,
    ops::Range,
    os::unix::fs::FileExt,
    sync::{Arc, atomic::Ordering::Relaxed},
};

pub(crate) const VERIFY_CHUNK: u64 = 1 << 18;

impl Store {
    /// Verifies the unverified pages in `pages`, and drops those with a wrong checksum. Cheap if
    /// there are none.
    pub fn verify(&self, file: &Arc<CachedFile>, pages: Range<PageIndex>) -> Result<(), Error> {
        self.verify_among(file, pages, PageSet::unverified, PageSet::is_unverified)
    }

    /// Verifies all cached pages in `pages`, and drops those with a wrong checksum. A disk may have damaged them since their
    /// first use, and no checksum of a copy would show that.
    pub fn verify_again(
        &self,
        file: &Arc<CachedFile>,
        pages: Range<PageIndex>,
    ) -> Result<(), Error> {
        let held = |set: &PageSet, pages: Range<PageIndex>| {
            pages.filter(|page| set.holds(*page)).collect()
        };
        self.verify_among(file, pages, held, PageSet::holds)
    }

    fn verify_among(
        &self,
        file: &Arc<CachedFile>,
        pages: Range<PageIndex>,
        select: fn(&PageSet, Range<PageIndex>) -> Vec<PageIndex>,
        is_still: fn(&PageSet, PageIndex) -> bool,
    ) -> Result<(), Error> {
        let todo = {
            let mut state = file.state.lock();
            let todo = select(&state.pages, pages);
            if todo.is_empty() {
                return Ok(());
            }
            state.check(file.id())?;
            // Protects the pages in the meantime.
            state.leases += 1;
            todo
        };
        let result = self.verify_pages(file, &todo, is_still);
        self.release(file, false);
        result
    }

    fn verify_pages(
        &self,
        file: &Arc<CachedFile>,
        pages: &[PageIndex],
        is_still: fn(&PageSet, PageIndex) -> bool,
    ) -> Result<(), Error> {
        let disk = file.file()?;
        let mut buffer = vec![0; VERIFY_CHUNK.min(file.size()) as usize];
        for page in pages {
            let is_intact = self.recorded(file, *page)?.map_or(Ok(false), |pieces| {
                pieces.are_intact(*page, file.size(), |run| checksum(&disk, run, &mut buffer))
            });
            match is_intact {
                Ok(true) => file.state.lock().pages.mark_verified(*page),
                Ok(false) => self.drop_wrong(file, *page, is_still),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    self.drop_wrong(file, *page, is_still);
                }
                Err(error) => return Err(self.unreadable(file, error)),
            }
        }
        Ok(())
    }

    /// What is cached of a page, with its checksum. `None`: the index has lost that.
    pub(super) fn recorded(
        &self,
        file: &CachedFile,
        page: PageIndex,
    ) -> Result<Option<Pieces>, Error> {
        if let Some(pieces) = file.state.lock().pages.partial().get(&page) {
            return Ok(Some(*pieces));
        }
        let sum = self.index().page(file.id(), page)?;
        let mask = pieces::ALL;
        Ok(sum.map(|sum| Pieces { mask, sum }))
    }

    /// Drops a page with a wrong checksum, if it `is_still` what was read.
    pub(super) fn drop_wrong(
        &self,
        file: &Arc<CachedFile>,
        page: PageIndex,
        is_still: fn(&PageSet, PageIndex) -> bool,
    ) {
        let id = file.id();
        let mut state = file.state.lock();
        if !is_still(&state.pages, page) {
            return;
        }
        self.counters.corrupt_pages.fetch_add(1, Relaxed);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.counters.corrupt_at_s.store(now.as_secs(), Relaxed);
        if !state.warned {
            state.warned = true;
            tracing::warn!(file = %id, page, tier = %state.tier.dir.display(),
                "cached page has a wrong checksum, dropped");
        }
        // The row is deleted first and under the lock, because a new fill may write the page as
        // soon as its bit is clear. The bytes stay until then: the kernel may be reading them for
        // somebody, and wrong bytes that are replaced by the right ones are better than zeros.
        let mut batch = Batch::default();
        Index::delete_page(&mut batch, id, page);
        if let Err(error) = self.index().write(&batch) {
            tracing::warn!(file = %id, page, %error, "row of a wrong page remains");
        }
        state.untrimmed = true;
        state.drop_page(file, page);
        let is_empty = state.pages.count() == 0;
        drop(state);
        self.enlist(file);
        if is_empty {
            self.note_empty(id);
        }
    }
}

pub(crate) fn checksum(disk: &File, range: Range<u64>, buffer: &mut [u8]) -> io::Result<u32> {
    let mut crc = 0;
    let mut at = range.start;
    while at < range.end {
        let part = buffer.len().min((range.end - at) as usize);
        disk.read_exact_at(&mut buffer[..part], at)?;
        crc = crc32c::crc32c_append(crc, &buffer[..part]);
        at += part as u64;
    }
    Ok(crc)
}
