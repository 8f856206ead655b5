//! The entries of a listing in blocks, which are in memory or in a file.

use super::{Listed, block::Cursor, inodes::Inodes, spill::Spill};
use forebay_client::{Error, Result};
use forebay_types::{Attr, Code, Name, Tag};
use std::{
    fmt::Display,
    fs::File,
    hash::{DefaultHasher, Hasher as _},
    os::unix::fs::FileExt as _,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// Entries of a block.
const BLOCK: usize = 32;
/// Bytes that a block and a listing take beside their entries.
const BLOCK_BYTES: u64 = 80;
const LISTING_BYTES: u64 = 704;
/// Blocks that go to a file in one write.
const WRITTEN: usize = 1024;

#[derive(Debug)]
struct Block {
    first: Box<[u8]>,
    place: Place,
}

#[derive(Debug)]
enum Place {
    Memory(Vec<u8>),
    File { offset: u64, length: usize },
}

#[derive(Debug)]
pub(in crate::namespace) struct Names {
    blocks: Vec<Block>,
    len: usize,
    last: Cursor,
    /// The first blocks are in this file.
    file: Option<Arc<File>>,
    spilled: usize,
    pub(super) inodes: Inodes,
    pub(super) has_links: bool,
    hasher: DefaultHasher,
    /// The memory of the blocks.
    bytes: u64,
    /// That of all listings, and its part of it. It counts as long as anybody has the listing.
    total: Arc<AtomicU64>,
    charged: u64,
}

fn unreadable(error: impl Display) -> Error {
    Error::new(
        Code::Internal,
        format!("cannot read a listing from its temporary file: {error}"),
    )
}

impl Names {
    pub(super) fn new(total: Arc<AtomicU64>) -> Names {
        Names {
            blocks: Vec::new(),
            len: 0,
            last: Cursor::default(),
            file: None,
            spilled: 0,
            inodes: Inodes::default(),
            has_links: false,
            hasher: DefaultHasher::new(),
            bytes: LISTING_BYTES,
            total,
            charged: 0,
        }
    }

    /// Adds the next name in order.
    pub(in crate::namespace) fn push(&mut self, name: &Name, attr: Attr, tag: Option<Tag>) {
        let name = name.as_bytes();
        if self.len.is_multiple_of(BLOCK) {
            self.end_block();
            self.blocks.push(Block {
                first: name.into(),
                place: Place::Memory(Vec::with_capacity(1024)),
            });
        }
        let Some(Block {
            place: Place::Memory(block),
            ..
        }) = self.blocks.last_mut()
        else {
            unreachable!("the last block is never spilled")
        };
        self.last.write(block, name, attr, tag);
        self.inodes.push(attr.ino, self.len);
        self.has_links |= name.len() > Name::LINK_SUFFIX.len() && name.ends_with(Name::LINK_SUFFIX);
        self.len += 1;
    }

    fn end_block(&mut self) {
        if let Some(Block {
            first,
            place: Place::Memory(block),
        }) = self.blocks.last_mut()
        {
            block.shrink_to_fit();
            self.hasher.write(block);
            self.bytes += BLOCK_BYTES + (first.len() + block.len()) as u64;
        }
        self.last = Cursor::default();
        self.charge();
    }

    pub(super) fn finish(mut self) -> Names {
        self.end_block();
        self.blocks.shrink_to_fit();
        self.inodes.finish();
        self
    }

    /// Brings the total up to date, and returns its own memory.
    pub(super) fn charge(&mut self) -> u64 {
        let memory = self.bytes + self.inodes.memory();
        self.total
            .fetch_add(memory.wrapping_sub(self.charged), Relaxed);
        self.charged = memory;
        memory
    }

    /// Moves the complete blocks to a file, which must be the same each time.
    pub(in crate::namespace) async fn spill(&mut self, spill: &mut Spill) -> Result<()> {
        self.file = Some(spill.file.clone());
        while self.spilled + 1 < self.blocks.len() {
            let end = (self.spilled + WRITTEN).min(self.blocks.len() - 1);
            let mut bytes = Vec::new();
            let mut places = Vec::new();
            for block in &self.blocks[self.spilled..end] {
                if let Place::Memory(block) = &block.place {
                    places.push(Place::File {
                        offset: spill.length + bytes.len() as u64,
                        length: block.len(),
                    });
                    bytes.extend_from_slice(block);
                }
            }
            let moved = bytes.len() as u64;
            spill.append(bytes).await?;
            for (block, place) in self.blocks[self.spilled..end].iter_mut().zip(places) {
                block.place = place;
            }
            (self.spilled, self.bytes) = (end, self.bytes - moved);
            self.charge();
        }
        Ok(())
    }

    pub(in crate::namespace) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn digest(&self) -> u64 {
        self.hasher.finish()
    }

    /// Calls `each` with the positions and entries of a block until it returns something.
    fn scan<T>(
        &self,
        block: usize,
        mut each: impl FnMut(usize, &Cursor) -> Option<T>,
    ) -> Result<Option<T>> {
        let mut read = Vec::new();
        let mut rest = match &self.blocks[block].place {
            Place::Memory(bytes) => bytes.as_slice(),
            Place::File { offset, length } => {
                read.resize(*length, 0);
                self.file
                    .as_ref()
                    .expect("it has spilled blocks")
                    .read_exact_at(&mut read, *offset)
                    .map_err(unreadable)?;
                &read
            }
        };
        let mut cursor = Cursor::default();
        for position in block * BLOCK..self.len.min((block + 1) * BLOCK) {
            cursor
                .read(&mut rest)
                .ok_or_else(|| unreadable("it is damaged"))?;
            if let Some(found) = each(position, &cursor) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The number of names before a name, and its attributes.
    pub(in crate::namespace) fn search(&self, name: &[u8]) -> Result<(usize, Option<Attr>)> {
        let after = self.blocks.partition_point(|block| *block.first <= *name);
        let Some(block) = after.checked_sub(1) else {
            return Ok((0, None));
        };
        let found = self.scan(block, |position, entry| {
            (*entry.name >= *name).then(|| (position, (entry.name == name).then_some(entry.attr)))
        })?;
        Ok(found.unwrap_or((self.len.min(after * BLOCK), None)))
    }

    /// What is at a position within the listing, if it can be read.
    pub(in crate::namespace) fn at(&self, position: usize) -> Option<(Attr, Option<Tag>)> {
        self.scan(position / BLOCK, |at, entry| {
            (at == position).then_some((entry.attr, entry.tag))
        })
        .ok()?
    }

    pub(super) fn entries(&self, first: usize) -> impl Iterator<Item = Result<Listed>> {
        (first / BLOCK..self.blocks.len()).flat_map(move |block| {
            let mut entries = Vec::with_capacity(BLOCK);
            let scanned = self.scan(block, |position, Cursor { name, attr, tag }| {
                if position >= first {
                    entries.push(
                        Name::new(name.clone())
                            .map(|name| Listed {
                                name,
                                attr: *attr,
                                tag: *tag,
                            })
                            .map_err(unreadable),
                    );
                }
                None::<()>
            });
            entries.extend(scanned.err().map(Err));
            entries
        })
    }
}

impl Drop for Names {
    fn drop(&mut self) {
        self.total.fetch_sub(self.charged, Relaxed);
    }
}
