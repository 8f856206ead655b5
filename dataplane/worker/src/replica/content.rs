//! Builds the next content of a replica. A crash at any point leaves the sealed one, or what [`apply`] makes of a record.
//! Everything here blocks on a disk.

use super::{
    stages::Staged,
    sums::{Sum, Sums},
};
use forebay_proto::v1::Patch;
use forebay_types::{
    Ranges,
    page::{PAGE_SIZE, bytes_of},
};
use rustix::{
    fs::{FallocateFlags, copy_file_range, fallocate},
    io::Errno,
};
use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, sync::Arc};

/// What the next content starts from.
pub(super) struct Base {
    pub(super) content: Arc<File>,
    pub(super) size: u64,
    pub(super) sums: Sums,
}

/// How it differs from that.
pub(super) struct Change {
    pub(super) staged: Option<Staged>,
    pub(super) patches: Vec<Patch>,
    pub(super) size: u64,
}

pub(super) fn range_of(patch: &Patch) -> Range<u64> {
    patch.offset..patch.offset.saturating_add(patch.data.len() as u64)
}

/// Gives a content the patches and the size of its record. It can be repeated.
pub(crate) fn apply(content: &File, patches: &[Patch], size: u64) -> io::Result<()> {
    patches
        .iter()
        .try_for_each(|patch| content.write_all_at(&patch.data, patch.offset))?;
    if content.metadata()?.len() == size {
        Ok(())
    } else {
        content.set_len(size)
    }
}

/// Shares the blocks where the file system can.
fn copy(from: &File, to: &File, mut range: Range<u64>) -> io::Result<()> {
    while !range.is_empty() {
        let mut source = range.start;
        let mut target = range.start;
        let length = range.end - range.start;
        range.start += if let Ok(copied @ 1..) = copy_file_range(
            from,
            Some(&mut source),
            to,
            Some(&mut target),
            length as usize,
        ) {
            copied
        } else {
            let mut bytes = vec![0; length.min(PAGE_SIZE) as usize];
            from.read_exact_at(&mut bytes, range.start)?;
            to.write_all_at(&bytes, range.start)?;
            bytes.len()
        } as u64;
    }
    Ok(())
}

impl Change {
    fn ranges(&self) -> Ranges {
        self.staged
            .iter()
            .flat_map(|it| it.ranges.all())
            .chain(self.patches.iter().map(range_of))
            .collect()
    }

    /// Whether it is small enough for a record, or leaves the bytes of the base alone.
    pub(super) fn fits_into(&self, base: &Base) -> bool {
        self.staged
            .as_ref()
            .is_none_or(|it| it.ranges.bytes(0..base.size) == 0)
    }

    /// Appends what was staged to the base, and allocates the space of the patches. Returns the sums after [`apply`].
    pub(super) fn prepare_in(&self, base: Base) -> io::Result<Sums> {
        apply(&base.content, &[], base.size)?;
        if let Some(staged) = &self.staged {
            staged
                .ranges
                .within(0..self.size)
                .try_for_each(|range| copy(&staged.content, &base.content, range))?;
        }
        for patch in &self.patches {
            match fallocate(
                &base.content,
                FallocateFlags::KEEP_SIZE,
                patch.offset,
                patch.data.len() as u64,
            ) {
                Ok(()) | Err(Errno::OPNOTSUPP) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        self.sums(&base.content, base.sums)
    }

    /// Completes the content in `target`, which is that of the stage or else empty. Returns its sums.
    pub(super) fn build(&self, target: &File, base: Option<Base>) -> io::Result<Sums> {
        if let Some(base) = &base {
            self.ranges()
                .gaps(base.size.min(self.size))
                .try_for_each(|gap| copy(&base.content, target, gap))?;
        }
        apply(target, &self.patches, self.size)?;
        self.sums(target, base.map_or_default(|it| it.sums))
    }

    fn sums(&self, content: &File, mut sums: Sums) -> io::Result<Sums> {
        self.ranges().all().for_each(|range| sums.forget(range));
        sums.0.extend(self.staged.iter().flat_map(|it| &it.sums.0));
        let length = content.metadata()?.len();
        for page in sums.missing(self.size) {
            let Range { start, end } = bytes_of(page..page + 1, self.size);
            let mut bytes = vec![0; (end - start) as usize];
            content.read_exact_at(
                &mut bytes[..(length.clamp(start, end) - start) as usize],
                start,
            )?;
            for patch in self
                .patches
                .iter()
                .filter(|patch| (start..end).contains(&patch.offset))
            {
                bytes[(patch.offset - start) as usize..][..patch.data.len()]
                    .copy_from_slice(&patch.data);
            }
            sums.0.insert(page, Sum::of(&[bytes]));
        }
        Ok(sums)
    }

    /// Whether each patch lies within one page of the content, and no stage competes with it.
    pub(super) fn is_valid(&self) -> bool {
        self.patches.iter().map(range_of).all(|it| {
            self.staged.is_none()
                && !it.is_empty()
                && it.end <= self.size
                && it.start / PAGE_SIZE == (it.end - 1) / PAGE_SIZE
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{super::sums::tests::of, *};

    const MIB: usize = 1 << 20;

    fn file(bytes: &[u8], offset: usize) -> Arc<File> {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(bytes, offset as u64).unwrap();
        Arc::new(file)
    }

    fn has(file: &File, expected: &[u8]) -> bool {
        let mut bytes = vec![0; file.metadata().unwrap().len() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes == expected
    }

    #[test]
    fn a_crash_leaves_the_content_of_either_record() {
        let old = vec![1; 2 * MIB + 10];
        for (at, size) in [
            (5, old.len()),
            (old.len(), old.len() + 3),
            (MIB, MIB + 3),
            (3 * MIB, 4 * MIB),
        ] {
            for is_staged in [false, true] {
                let mut new = old.clone();
                new.resize(size, 0);
                new[at..at + 3].fill(2);
                let patch = Patch {
                    offset: at as u64,
                    data: vec![2; 3].into(),
                };
                let staged = is_staged.then(|| Staged {
                    content: file(&patch.data, at),
                    ranges: std::iter::once(range_of(&patch)).collect(),
                    sums: Sums::default(),
                });
                let change = Change {
                    staged,
                    patches: (!is_staged).then_some(patch).into_iter().collect(),
                    size: size as u64,
                };
                let content = file(&old, 0);
                let base = || Base {
                    content: content.clone(),
                    size: old.len() as u64,
                    sums: of(&old),
                };
                let target = change
                    .staged
                    .as_ref()
                    .map_or_else(|| file(&[], 0), |it| it.content.clone());
                assert_eq!(
                    change.build(&target, Some(base())).unwrap().total(),
                    of(&new).total()
                );
                assert!(has(&target, &new) && has(&content, &old));
                if change.fits_into(&base()) {
                    change.prepare_in(base()).unwrap();
                    apply(&content, &[], old.len() as u64).unwrap();
                    assert!(has(&content, &old), "before the record");
                    assert_eq!(change.prepare_in(base()).unwrap().total(), of(&new).total());
                    for _ in 0..2 {
                        apply(&content, &change.patches, change.size).unwrap();
                        assert!(has(&content, &new), "after the record");
                    }
                }
            }
        }
    }
}
