//! Files that were written on this node become cached files without a copy.

use crate::{
    CachedFile, Error, Store,
    account::HomeExtents,
    file::Cause,
    index::Index,
    tier::{Tier, beside, device},
};
use forebay_kv::Batch;
use forebay_types::{FileRef, Medium, MountId, PAGE_SIZE, page::page_count};
use std::{
    fs::File,
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    sync::{Arc, atomic::Ordering::Relaxed},
};

impl Store {
    /// Creates a file without a name, for content that is being written, on a tier that its mount may use. The space
    /// is free again when the file is closed, unless it is adopted.
    pub fn create_draft(&self, mount: MountId) -> Result<File, Error> {
        let tier = self
            .draft_tier(mount, self.drafts.fetch_add(1, Relaxed))
            .ok_or(Error::NoTier)?;
        let created = tier.device().create_unnamed();
        created.map_err(|error| tier.fail(error, 0))
    }

    /// Creates the file of the next [`Store::create_draft`] in advance. That takes 20 µs, but ten times as long on ext4
    /// without a journal, which skips recently deleted inodes one by one. [`Store::maintain`] closes it again.
    pub fn prepare_draft(&self, mount: MountId) {
        if let Some(tier) = self.draft_tier(mount, self.drafts.load(Relaxed)) {
            tier.device().prepare_unnamed();
        }
    }

    /// A draft may become the only copy, so it gets a disk if there is one. The tier with the most free space takes turns
    /// with those of its medium that have at least half as much.
    fn draft_tier(&self, mount: MountId, turn: usize) -> Option<&Arc<Tier>> {
        let mut tiers: Vec<_> = self
            .usable(mount)
            .map(|tier| (tier, tier.capacity().free))
            .collect();
        let (best, most) = *tiers
            .iter()
            .max_by_key(|(tier, free)| (tier.medium != Medium::Mem, *free))?;
        tiers.retain(|(tier, free)| tier.medium == best.medium && *free >= most / 2);
        Some(tiers[turn % tiers.len()].0)
    }

    /// The tiers in service that a mount may use.
    pub(crate) fn usable(&self, mount: MountId) -> impl Iterator<Item = &Arc<Tier>> {
        let tiers = self.tiers.iter();
        let media = self.media(mount);
        tiers.filter(move |tier| !tier.is_faulty() && media.contains(tier.medium))
    }

    /// The free bytes of the disk of a draft, and how many must stay free. `None`: no tier that works is on that disk.
    pub fn space_beside(&self, draft: &File) -> Option<(u64, u64)> {
        let spaces = beside(&self.tiers, draft).filter_map(|tier| tier.space().ok());
        spaces.max_by_key(|(_, min_free)| *min_free)
    }

    /// Whether the disk of a draft has `bytes` free. If not, asks maintenance to evict; `NoSpace` if that cannot suffice.
    pub fn request_room(&self, draft: &File, bytes: u64) -> Result<bool, Error> {
        let tier = beside(&self.tiers, draft)
            .next()
            .ok_or(Error::NoSpace(bytes))?;
        // First, because bytes that are evicted meanwhile must not be missed by both.
        let held: u64 = beside(&self.tiers, draft)
            .map(|tier| tier.usage().taken)
            .sum();
        let (_, free) = tier.device().space().map_err(|error| tier.fail(error, 0))?;
        if free + held < bytes {
            return Err(Error::NoSpace(bytes));
        }
        if free < bytes {
            beside(&self.tiers, draft).for_each(|tier| tier.want_free(bytes));
        }
        Ok(free >= bytes)
    }

    /// Makes a file of [`Store::create_draft`], whose content does not change any more, a cached file. Fails with
    /// `Busy` if that exists, and with `NoSpace` if the tier would have to evict others at once. The file is read for its
    /// checksums, unless `known` has the CRC32C of each page.
    pub fn adopt(
        &self,
        content: &File,
        reference: &FileRef,
        known: Vec<u32>,
        now_s: u32,
    ) -> Result<(), Error> {
        let FileRef { id, mount, .. } = *reference;
        let tier = self
            .usable(mount)
            .find(|tier| tier.device().is_beside(content));
        let tier = tier.ok_or(Error::Unknown(id))?;
        let checked = checksums(content, known).map_err(|error| tier.fail(error, 0));
        let (size, checksums) = checked?;
        if let Ok(metadata) = content.metadata() {
            // It counts as cached from now on.
            tier.uncount_pending(metadata.ino());
        }
        self.admit_file()?;
        if self.contains(id) {
            return Err(Error::Busy(id));
        }
        let _share = self.admit_bytes(&self.share_of(reference), size)?;
        if !tier.reserve(size) {
            tier.want(size);
            return Err(Error::NoSpace(size));
        }
        let file = Arc::new(CachedFile::new(
            id,
            mount,
            size,
            Arc::clone(tier),
            HomeExtents::Few(0),
        ));
        self.describe(&file, reference, now_s);
        if !file.treatment().is_admitted {
            tier.unreserve(size);
            return Ok(());
        }
        {
            // Nobody writes to it before it is complete.
            let mut state = file.state.lock();
            (state.busy, state.created, state.cause) = (true, true, Cause::Written);
        }
        let rule = self.homes.read();
        file.state.lock().homes = HomeExtents::of(size, |offset| rule(id, offset));
        let is_new = self.table.insert(&file).is_ok();
        drop(rule);
        let adopted = if is_new {
            self.complete(tier, &file, content, &checksums)
        } else {
            Err(Error::Busy(id))
        };
        tier.unreserve(size);
        if is_new && adopted.is_err() {
            self.clean_up(file.retire().as_slice());
        }
        adopted
    }

    fn complete(
        &self,
        tier: &Arc<Tier>,
        file: &Arc<CachedFile>,
        content: &File,
        checksums: &[u32],
    ) -> Result<(), Error> {
        let id = file.id();
        let linked = tier.link(content, id);
        linked.map_err(|source| match device::classify(&source) {
            // Some file systems cannot create files without a name: this one had one, and cannot get another.
            device::Fault::Missing => Error::Unknown(id),
            _ => tier.fail(source, 0),
        })?;
        let mut batch = Batch::default();
        file.state.lock().record(file, &mut batch);
        for (page, crc) in (0..).zip(checksums) {
            Index::put_page(&mut batch, id, page, *crc);
        }
        self.index().write(&batch)?;
        {
            let mut state = file.state.lock();
            state.set_recorded();
            for page in 0..page_count(file.size()) {
                state.add_page(file, page, true);
            }
            state.busy = false;
        }
        self.enlist(file);
        Ok(())
    }
}

/// The size of a file, and the CRC32C of each page.
fn checksums(content: &File, known: Vec<u32>) -> io::Result<(u64, Vec<u32>)> {
    let size = content.metadata()?.len();
    if known.len() == page_count(size) as usize {
        return Ok((size, known));
    }
    let mut buffer = vec![0; PAGE_SIZE.min(size) as usize];
    let mut checksums = Vec::with_capacity(page_count(size) as usize);
    for offset in (0..size).step_by(PAGE_SIZE as usize) {
        let length = PAGE_SIZE.min(size - offset) as usize;
        content.read_exact_at(&mut buffer[..length], offset)?;
        checksums.push(crc32c::crc32c(&buffer[..length]));
    }
    Ok((size, checksums))
}
