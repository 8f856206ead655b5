//! The requests that open, read and close directories.

use super::{Fs, failure::Result, mount_root::Location};
use crate::inodes::Backing;
use forebay_types::{Ino, strict::Walker};
use forebay_vfs::Listing;
use std::{sync::Arc, time::Duration};

/// An open directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenDir {
    /// Names it in further requests.
    pub handle: u64,
    /// What the kernel may have cached of the directory is still right.
    pub keep_cache: bool,
    /// It was listed in the store, and the kernel must drop the names that have changed before the program goes on.
    pub is_strict: bool,
    pub is_of_table: bool,
}

impl<B: Backing> Fs<B> {
    /// Opens a directory: a snapshot.
    pub async fn opendir(&self, ino: Ino, walker: impl Fn() -> Walker) -> Result<OpenDir> {
        let listing = self.listing(ino, walker).await?;
        let is_strict = listing.is_strict();
        let is_of_table = listing.is_of_table();
        let (handle, keep_cache) = self.directories.open(listing);
        Ok(OpenDir {
            handle,
            keep_cache,
            is_strict,
            is_of_table,
        })
    }

    /// The snapshot of an open directory, and how long the kernel may keep what is in it: no longer
    /// than nothing of it has changed. Ready at the first poll, unless the handle has none yet.
    pub async fn snapshot(&self, ino: Ino, handle: u64) -> Result<(Arc<Listing>, Duration)> {
        let listing = if let Some(listing) = self.directories.get(handle) {
            listing
        } else {
            let listing = self.listing(ino, Walker::default).await?;
            self.directories.resume(handle, listing.clone());
            listing
        };
        let valid = self.namespace().lease_of(&listing);
        Ok((listing, valid))
    }

    async fn listing(&self, ino: Ino, walker: impl Fn() -> Walker) -> Result<Arc<Listing>> {
        self.look_at(ino, |at| self.listing_at(at.value, &walker))
            .await
    }

    async fn listing_at(&self, at: Location, walker: impl Fn() -> Walker) -> Result<Arc<Listing>> {
        let Location::At(ino) = at else {
            self.root.confirm_missing(self.namespace()).await?;
            return Ok(Arc::new(Listing::new(self.empty_root(), Ino::ROOT, [])));
        };
        self.follow_writers(ino).await;
        let mut listing = self
            .vfs
            .patiently(ino, || {
                self.volume()
                    .read_dir_strictly(ino, |draft| Ino(draft.0), &walker)
            })
            .await?;
        if listing.has_links()
            && (self.is_writable() || self.namespace().behavior(ino).await?.shows_symlinks)
        {
            Arc::make_mut(&mut listing).shows_links = true;
        }
        Ok(listing)
    }

    /// Closes a directory.
    pub fn releasedir(&self, handle: u64) {
        self.directories.close(handle);
    }
}
