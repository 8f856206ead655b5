//! The contents of scratch files: `scratch/<content>` on a tier. They exist nowhere else.

use crate::{
    Error,
    tier::{
        Tier, beside,
        device::{copy, give_name, make_dir},
        layout::SCRATCH,
    },
};
use forebay_types::ScratchContent;
use rustix::{fs::CWD, io::Errno};
use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The bytes that count for a content. Holes do not, but every content counts.
fn bytes(content: &Metadata) -> u64 {
    content.len().min(content.blocks() * 512).max(1)
}

/// The bytes of all contents in the directory of a tier.
pub(crate) fn total_bytes(tier: &Path) -> u64 {
    let entries = fs::read_dir(tier.join(SCRATCH))
        .into_iter()
        .flatten()
        .flatten();
    entries
        .filter(|entry| name_of(entry).is_some())
        .filter_map(|entry| entry.metadata().ok())
        .map(|content| bytes(&content))
        .sum()
}

fn name_of(entry: &fs::DirEntry) -> Option<ScratchContent> {
    ScratchContent::parse(entry.file_name().to_str()?)
}

fn path(tier: &Tier, name: ScratchContent) -> PathBuf {
    tier.dir.join(SCRATCH).join(name.to_string())
}

/// The scratch files on all tiers.
pub struct ScratchFiles {
    tiers: Vec<Arc<Tier>>,
}

impl ScratchFiles {
    pub(crate) fn new(tiers: Vec<Arc<Tier>>) -> ScratchFiles {
        ScratchFiles { tiers }
    }

    /// Keeps a file of [`Store::create_draft`](crate::Store::create_draft), whose content does not change any more. With `is_durable`, it survives a
    /// power cut, unless its tier is in memory. `NoSpace`: scratch files would take too much of the tier, even
    /// without the `replaces` bytes of the content that is deleted next.
    pub fn keep(
        &self,
        content: &File,
        name: ScratchContent,
        replaces: u64,
        is_durable: bool,
    ) -> Result<(), Error> {
        let mut tiers = beside(&self.tiers, content).filter(|tier| !tier.is_faulty());
        let first = tiers.next().ok_or(Error::NoSpace(0))?;
        let size = bytes(&content.metadata().map_err(|error| first.fail(error, 0))?);
        let tier = [first]
            .into_iter()
            .chain(tiers)
            .find(|tier| tier.count_scratch(size, replaces));
        let tier = tier.ok_or(Error::NoSpace(size))?;
        let path = path(tier, name);
        add(tier, content, &path, is_durable).map_err(|error| {
            let _ = fs::remove_file(&path);
            tier.uncount_scratch(size);
            tier.fail(error, 0)
        })
    }

    /// Opens a content for reading. `None`: no tier has it.
    pub fn open(&self, name: ScratchContent) -> Result<Option<File>, Error> {
        let mut failed = None;
        for tier in &self.tiers {
            match File::open(path(tier, name)) {
                Ok(content) => return Ok(Some(content)),
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound && tier.device().is_in_place() => {}
                Err(source) => {
                    let dir = tier.dir.clone();
                    failed = Some(Error::Device { dir, source });
                }
            }
        }
        failed.map_or(Ok(None), Err)
    }

    /// Deletes a content from the tiers that work. Readers that have it open keep it.
    pub fn remove(&self, name: ScratchContent) {
        for tier in &self.tiers {
            let path = path(tier, name);
            if let Ok(content) = path.metadata()
                && fs::remove_file(&path).is_ok()
            {
                tier.uncount_scratch(bytes(&content));
            }
        }
    }

    /// Whether any tier has a content.
    pub fn has_any(&self) -> bool {
        self.tiers.iter().any(|tier| tier.scratch_bytes() > 0)
    }

    /// All contents on tiers that can be read. Blocks on disks.
    pub fn contents(&self) -> Vec<ScratchContent> {
        let dirs = self
            .tiers
            .iter()
            .flat_map(|tier| fs::read_dir(tier.dir.join(SCRATCH)));
        let entries = dirs.flatten().flatten();
        entries.filter_map(|entry| name_of(&entry)).collect()
    }
}

fn add(tier: &Tier, content: &File, path: &Path, is_durable: bool) -> io::Result<()> {
    let dir = tier.dir.join(SCRATCH);
    let mut linked = give_name(content, CWD, path);
    if linked == Err(Errno::NOENT) {
        make_dir(&dir, false)?;
        linked = give_name(content, CWD, path);
    }
    match linked {
        Err(Errno::NOENT) => {
            let new = File::options()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(path)?;
            copy(content, &new, 0..content.metadata()?.len())?;
        }
        linked => linked?,
    }
    if is_durable {
        for path in [path, &dir, &tier.dir] {
            File::open(path)?.sync_all()?;
        }
    }
    Ok(())
}
