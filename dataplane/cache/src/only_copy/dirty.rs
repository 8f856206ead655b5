//! Content that an under store does not have yet. It has a name on its tier, so that it outlives this process.

use crate::{
    Error,
    tier::{Tier, beside},
};
use forebay_types::{ContentId, Medium};
use std::{fs::File, io, os::unix::fs::MetadataExt as _, sync::Arc};

/// Content of [`DirtyFiles::keep`].
#[derive(Debug)]
pub struct DirtyFile {
    pub content: File,
    /// What the caller has kept with it.
    pub record: Vec<u8>,
}

/// The dirty files on all tiers.
pub struct DirtyFiles {
    tiers: Vec<Arc<Tier>>,
}

impl DirtyFiles {
    pub(crate) fn new(tiers: Vec<Arc<Tier>>) -> DirtyFiles {
        DirtyFiles { tiers }
    }

    /// Bytes of the largest tier, of which dirty content may take half.
    pub fn largest_tier(&self) -> u64 {
        self.tiers
            .iter()
            .map(|tier| tier.usage().limit)
            .max()
            .unwrap_or(0)
    }

    /// Opens dirty content anew, so that it shares no locks with other descriptors. `None`: it is gone.
    pub fn open(&self, id: ContentId) -> io::Result<Option<File>> {
        for tier in &self.tiers {
            let path = tier.device().pending_path(id.inode);
            match File::options().read(true).write(true).open(path) {
                Ok(content) if ContentId::of(&content)? == id => return Ok(Some(content)),
                Err(error) if error.kind() != io::ErrorKind::NotFound && !tier.is_faulty() => {
                    return Err(error);
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// Whether a file of [`Store::create_draft`](crate::Store::create_draft) may wait on its tier: that has not too much of
    /// such content, and survives a power cut if it has to.
    pub fn has_room(&self, content: &File, is_durable: bool) -> bool {
        let tier = beside(&self.tiers, content).find(|tier| !tier.is_faulty());
        tier.zip(content.metadata().ok())
            .is_some_and(|(tier, file)| {
                let forgets = is_durable && tier.medium == Medium::Mem;
                !forgets && tier.admits_pending(file.ino(), file.len())
            })
    }

    /// Gives such a file a name on its tier, and keeps `record` beside it, in place of an earlier one. With `is_durable`,
    /// both survive a power cut. Returns `false` if the tier cannot name it.
    pub fn keep(&self, content: &File, record: &[u8], is_durable: bool) -> Result<bool, Error> {
        let tier = beside(&self.tiers, content).find(|tier| !tier.is_faulty());
        let tier = tier.ok_or(Error::NoSpace(0))?;
        let metadata = content.metadata().map_err(|error| tier.fail(error, 0))?;
        tier.count_pending(metadata.ino(), metadata.len());
        match tier.device().keep_pending(content, record, is_durable) {
            Ok(()) => Ok(true),
            Err(error) => {
                tier.uncount_pending(metadata.ino());
                // Some file systems cannot create files without a name: this one had one, and cannot get another.
                if error.kind() == io::ErrorKind::NotFound && tier.device().is_in_place() {
                    return Ok(false);
                }
                Err(tier.fail(error, 0))
            }
        }
    }

    /// The content need not be kept any more: the under store has it, or nobody wants it.
    pub fn remove(&self, content: &File) -> Result<(), Error> {
        let Ok(metadata) = content.metadata() else {
            return Ok(());
        };
        for tier in beside(&self.tiers, content) {
            tier.uncount_pending(metadata.ino());
            let removed = tier.device().remove_pending(metadata.ino());
            removed.map_err(|error| tier.fail(error, 0))?;
        }
        Ok(())
    }

    /// Everything that a former process has kept.
    pub fn recover(&self) -> Result<Vec<DirtyFile>, Error> {
        let mut all = Vec::new();
        for tier in self.tiers.iter().filter(|tier| !tier.is_faulty()) {
            let found = tier.device().pending();
            for file in found.map_err(|error| tier.fail(error, 0))? {
                if let Ok(metadata) = file.content.metadata() {
                    tier.count_pending(metadata.ino(), metadata.len());
                }
                all.push(file);
            }
        }
        Ok(all)
    }
}
