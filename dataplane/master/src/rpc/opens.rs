//! Decides whether the kernel opens the files of a new volume without asking (`docs/internals/reading.md`).

use forebay_meta::Meta;
use forebay_namespace::error::Result;
use forebay_types::{FileKind, Ino, Level, MountId, MountSpec, PAGE_SIZE};
use std::{ops::ControlFlow, sync::Arc};

/// Entries that are sampled to judge the sizes of a tree.
const SAMPLE: u64 = 50_000;

/// `mounts`: that of the directory, and those below it. Blocks on disks.
pub(super) fn are_skipped(
    meta: &Meta,
    dir: Ino,
    mounts: &[(MountId, Arc<MountSpec>)],
) -> Result<bool> {
    let wishes: Vec<_> = mounts.iter().map(|(_, spec)| spec.skips_opens()).collect();
    // A FUSE host of 0.5 could not take such a volume over.
    if meta.level() < Level::OUTBOX || wishes.is_empty() || wishes.contains(&Some(false)) {
        return Ok(false);
    }
    Ok(!wishes.contains(&None) || has_mostly_small_files(meta, dir, mounts)?)
}

/// Large files are read twice as fast in passthrough, which needs opens.
fn has_mostly_small_files(
    meta: &Meta,
    dir: Ino,
    mounts: &[(MountId, Arc<MountSpec>)],
) -> Result<bool> {
    let mut entries = 0;
    let mut small_bytes = 0;
    let whole = meta.sum_below(dir, |attr| {
        entries += 1;
        if attr.kind == FileKind::File && attr.size <= PAGE_SIZE {
            small_bytes += attr.size;
        }
        if entries < SAMPLE {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    })?;
    if let Some(whole) = whole {
        return Ok(small_bytes > whole.bytes / 2);
    }
    let usages = || mounts.iter().filter_map(|(id, _)| meta.usage(*id));
    let files: u64 = usages().map(|usage| usage.files).sum();
    let bytes: u64 = usages().map(|usage| usage.bytes).sum();
    Ok(small_bytes / SAMPLE > bytes / files.max(1) / 2)
}
