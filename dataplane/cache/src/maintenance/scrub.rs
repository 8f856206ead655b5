//! Reads cached pages from their disks, past the kernel's page cache, and drops those that have changed there.

use crate::{CachedFile, Error, ScrubMark, Store, file::pages::PageSet, index::Index};
use forebay_kv::Batch;
use forebay_types::{FileId, PAGE_SIZE, PageIndex};
use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, sync::Arc};

/// Of the buffer and the length of a direct read; enough for every disk.
const ALIGNMENT: usize = 4096;

impl Store {
    /// Compares the cached ones among `pages` with their checksums. Returns those that were damaged, and are dropped.
    /// A file that is being moved or evicted is skipped.
    pub fn scrub(
        &self,
        file: &Arc<CachedFile>,
        pages: Range<PageIndex>,
    ) -> Result<Vec<PageIndex>, Error> {
        let (tier, present) = {
            let mut state = file.state.lock();
            let present: Vec<_> = pages.filter(|page| state.pages.holds(*page)).collect();
            if present.is_empty() || state.busy || !state.serves() {
                return Ok(Vec::new());
            }
            // Protects the pages in the meantime.
            state.leases += 1;
            (Arc::clone(&state.tier), present)
        };
        let disk = tier.device().open_direct(file.id());
        let disk = disk.map_err(|error| tier.fail_open(file.id(), error));
        let damaged = disk.and_then(|disk| self.scrub_pages(file, &disk, present));
        self.release(file, false);
        damaged
    }

    fn scrub_pages(
        &self,
        file: &Arc<CachedFile>,
        disk: &File,
        pages: Vec<PageIndex>,
    ) -> Result<Vec<PageIndex>, Error> {
        let longest = (file.size().min(PAGE_SIZE) as usize).next_multiple_of(ALIGNMENT);
        let mut memory = vec![0; longest + ALIGNMENT];
        let start = memory.as_ptr().align_offset(ALIGNMENT);
        let (buffer, mut damaged) = (&mut memory[start..start + longest], Vec::new());
        for page in pages {
            let is_intact = self.recorded(file, page)?.map_or(Ok(false), |pieces| {
                pieces.are_intact(page, file.size(), |run| checksum(disk, run, buffer))
            });
            if !is_intact.map_err(|error| self.unreadable(file, error))? {
                self.drop_wrong(file, page, PageSet::holds);
                damaged.push(page);
            }
        }
        Ok(damaged)
    }

    /// Up to `limit` files of the index in the order of their ids, from `first` on.
    pub fn ids_from(&self, first: Option<FileId>, limit: usize) -> Result<Vec<FileId>, Error> {
        Ok(self
            .index()
            .ids_from(first)
            .take(limit)
            .collect::<Result<_, _>>()?)
    }

    /// `None` before the first [`Store::set_scrub_mark`].
    pub fn scrub_mark(&self) -> Option<ScrubMark> {
        self.index().scrub_mark()
    }

    pub fn set_scrub_mark(&self, mark: ScrubMark) -> Result<(), Error> {
        let mut batch = Batch::default();
        Index::put_scrub_mark(&mut batch, mark);
        Ok(self.index().write(&batch)?)
    }
}

/// Of as much of the range as the file has.
fn checksum(disk: &File, range: Range<u64>, buffer: &mut [u8]) -> io::Result<u32> {
    let wanted = (range.end - range.start) as usize;
    // Only the end of the file cuts a read of a page short.
    let read = disk.read_at(
        &mut buffer[..wanted.next_multiple_of(ALIGNMENT)],
        range.start,
    )?;
    Ok(crc32c::crc32c(&buffer[..read.min(wanted)]))
}
