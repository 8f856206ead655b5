use super::pieces::{self, Pieces};
use crate::{
    CachedFile, Error, Lease, Store,
    index::{Announcement, Index},
    tenant::Reservation,
    tier::Tier,
};
use forebay_kv::Batch;
use forebay_types::{
    PAGE_SIZE, PageIndex,
    page::{self, PIECE_SIZE},
};
use std::{fs::File, ops::Range, os::unix::fs::FileExt, sync::Arc};

/// Writes contiguous bytes to a file, in runs: whole pages, or pieces of one where its range or the
/// cached pieces leave less. Each run becomes available when its last byte is written. Protects the
/// file like a lease.
///
/// Bytes that are already cached are skipped.
pub struct PageWriter {
    store: Arc<Store>,
    tier: Arc<Tier>,
    /// `None` until the first write of a [`Store::lazy_writer`].
    disk: Option<File>,
    /// The offset of the next byte.
    position: u64,
    /// A run ends here at the latest.
    end: u64,
    /// The current run; it has ended if `position` is at its end.
    run: Range<u64>,
    /// CRC32C of the current run so far.
    crc: u32,
    /// The current run is already cached.
    skip: bool,
    /// Bytes of the current run may have been written.
    dirty: bool,
    /// A write failed; all further ones do, too.
    failed: bool,
    /// Bytes still reserved on the tier.
    reserved: u64,
    /// Bytes still reserved within the limit of the tenant.
    share: Reservation,
    /// For a file of one page, until that is written.
    announcement: Option<Announcement>,
    lease: Lease,
}

impl PageWriter {
    /// Called by [`Store::writer`], which has reserved `reserved` bytes on `tier`.
    pub(crate) fn new(
        store: Arc<Store>,
        tier: Arc<Tier>,
        lease: Lease,
        disk: Option<File>,
        range: Range<u64>,
        reserved: u64,
        share: Reservation,
    ) -> PageWriter {
        debug_assert!(range.start.is_multiple_of(PIECE_SIZE));
        let is_small = lease.file().size() <= PAGE_SIZE;
        PageWriter {
            announcement: is_small.then(|| store.index().announce()),
            store,
            tier,
            disk,
            position: range.start,
            end: range.end.next_multiple_of(PIECE_SIZE),
            run: range.start..range.start,
            crc: 0,
            skip: false,
            dirty: false,
            failed: false,
            reserved,
            share,
            lease,
        }
    }

    /// Writes the next bytes. After an error, the completed runs remain, and all further writes
    /// fail.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        if self.failed {
            return Err(Error::Busy(self.file().id()));
        }
        let written = self.try_write(bytes);
        self.failed = written.is_err();
        written
    }

    fn try_write(&mut self, mut bytes: &[u8]) -> Result<(), Error> {
        let size = self.file().size();
        while !bytes.is_empty() {
            if self.position >= size {
                return Err(Error::PastEnd(self.file().id()));
            }
            let page = (self.position / PAGE_SIZE) as PageIndex;
            if self.position == self.run.end {
                self.begin(page)?;
            }
            let end = self.run.end;
            let here = bytes.len().min((end - self.position) as usize);
            let (now, later) = bytes.split_at(here);
            if !self.skip {
                let disk = self.disk.take().map_or_else(|| self.open(), Ok)?;
                self.dirty = true;
                let written = self.disk.insert(disk).write_all_at(now, self.position);
                written.map_err(|error| self.tier.fail(error, page::page_len(size, page)))?;
                self.crc = crc32c::crc32c_append(self.crc, now);
            }
            if self.position + here as u64 == end {
                self.finish(page)?;
            }
            self.position += here as u64;
            bytes = later;
        }
        Ok(())
    }

    /// All bytes before this offset have been written.
    pub fn position(&self) -> u64 {
        self.position
    }

    fn file(&self) -> &Arc<CachedFile> {
        self.lease.file()
    }

    fn open(&self) -> Result<File, Error> {
        let file = self.file();
        let mut state = file.state.lock();
        state.check(file.id())?;
        if !Arc::ptr_eq(&state.tier, &self.tier) {
            return Err(Error::Busy(file.id()));
        }
        state.open_write(file.id(), file.size())
    }

    /// Called before the first byte of a run.
    fn begin(&mut self, page: PageIndex) -> Result<(), Error> {
        let cached = {
            let state = self.file().state.lock();
            state.check(self.file().id())?;
            state.pages.mask(page)
        };
        let start = self.position;
        self.skip = cached & pieces::mask_of(&(start..start + 1)) != 0;
        let alike = if self.skip { cached } else { !cached };
        let run = pieces::runs(alike, page, self.file().size()).find(|run| run.contains(&start));
        let end = run.expect("the position is in the file").end;
        let end = if start < self.end {
            end.min(self.end)
        } else {
            end
        };
        self.run = start..end;
        let len = end - start;
        self.crc = 0;
        if !self.skip && self.reserved < len {
            let more = len - self.reserved;
            self.share = self.store.admit_bytes(&self.file().share(), len)?;
            if !self.tier.reserve(more) {
                self.tier.want(more);
                return Err(Error::NoSpace(more));
            }
            self.reserved = len;
        }
        Ok(())
    }

    /// Called after the last byte of a run: writes the row of its page, then marks it as cached.
    fn finish(&mut self, page: PageIndex) -> Result<(), Error> {
        if std::mem::take(&mut self.skip) {
            return Ok(());
        }
        let len = self.run.end - self.run.start;
        if len == page::page_len(self.file().size(), page) {
            self.record_page(page)?;
        } else {
            self.record_pieces(page)?;
        }
        self.store.enlist(self.lease.file());
        self.dirty = false;
        let len = len.min(self.reserved);
        self.reserved -= len;
        self.tier.unreserve(len);
        self.share.release(len);
        Ok(())
    }

    fn record_page(&mut self, page: PageIndex) -> Result<(), Error> {
        let file = self.lease.file();
        let id = file.id();
        let mut batch = Batch::default();
        {
            let state = file.state.lock();
            state.check(id)?;
            state.record(file, &mut batch);
        }
        Index::put_page(&mut batch, id, page, self.crc);
        match self.announcement.take() {
            Some(own) => self.store.index().write_announced(batch, own)?,
            None => self.store.index().write(&batch)?,
        }
        let mut state = file.state.lock();
        state.check(id)?;
        state.set_recorded();
        state.add_page(file, page, true);
        Ok(())
    }

    /// The row is written under the lock of the file, because other writers add to the same one.
    fn record_pieces(&self, page: PageIndex) -> Result<(), Error> {
        let file = self.lease.file();
        let new = Pieces::of(&self.run, self.crc, file.size());
        let mut state = file.state.lock();
        state.check(file.id())?;
        if state.pages.mask(page) & new.mask != 0 {
            // Another writer has been faster with some of them. The others will be fetched again.
            state.untrimmed = true;
            return Ok(());
        }
        let old = state.pages.partial().get(&page).copied();
        let all = old.unwrap_or_default().with(new);
        let mut batch = Batch::default();
        state.record(file, &mut batch);
        if all.is_whole(page, file.size()) {
            Index::put_page(&mut batch, file.id(), page, all.sum);
        } else {
            Index::put_pieces(&mut batch, file.id(), page, all);
        }
        self.store.index().write(&batch)?;
        state.set_recorded();
        let is_verified = !state.pages.is_unverified(page);
        state.set_pieces(file, page, all, is_verified);
        Ok(())
    }
}

impl Drop for PageWriter {
    fn drop(&mut self) {
        self.tier.unreserve(self.reserved);
        let mut state = self.lease.file().state.lock();
        let page = (self.position / PAGE_SIZE) as PageIndex;
        // An incomplete run is not accounted for. Maintenance frees its blocks once nobody has the
        // file open.
        state.untrimmed |= self.dirty && !state.pages.contains(page);
    }
}
