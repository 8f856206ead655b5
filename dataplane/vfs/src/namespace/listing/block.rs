//! Packs consecutive entries of a directory: each has only what differs from the one before. Pure.

use forebay_types::{Attr, FileKind, Ino, Tag};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Row<'a> {
    /// Bytes that its name has in common with the one before.
    shared: u8,
    rest: &'a [u8],
    tag: [u8; 4],
    attr: Change,
}

#[derive(Serialize, Deserialize)]
enum Change {
    /// Differences of inode and time, as between most objects of a store.
    Usual {
        ino: i64,
        mtime_ns: i64,
        size: u64,
    },
    Other(Attr),
}

impl Change {
    fn apply(&self, before: &Attr) -> Attr {
        match *self {
            Change::Other(attr) => attr,
            Change::Usual {
                ino,
                mtime_ns,
                size,
            } => {
                let ino = Ino(before.ino.0.wrapping_add_signed(ino));
                let mtime_ns = before.mtime_ns.wrapping_add(mtime_ns);
                Attr {
                    ino,
                    serial: ino,
                    size,
                    mtime_ns,
                    atime_ns: mtime_ns,
                    ctime_ns: mtime_ns,
                    ..*before
                }
            }
        }
    }
}

/// The entry that was last written to a block, or read from it.
#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) name: Vec<u8>,
    pub(super) attr: Attr,
    pub(super) tag: Option<Tag>,
}

impl Default for Cursor {
    fn default() -> Cursor {
        Cursor {
            name: Vec::new(),
            attr: Attr::new(Ino(0), FileKind::File, 0),
            tag: None,
        }
    }
}

impl Cursor {
    pub(super) fn write(&mut self, block: &mut Vec<u8>, name: &[u8], attr: Attr, tag: Option<Tag>) {
        let shared = self
            .name
            .iter()
            .zip(name)
            .take_while(|(a, b)| a == b)
            .count();
        let usual = Change::Usual {
            ino: attr.ino.0.wrapping_sub(self.attr.ino.0) as i64,
            mtime_ns: attr.mtime_ns.wrapping_sub(self.attr.mtime_ns),
            size: attr.size,
        };
        let row = Row {
            shared: shared as u8,
            rest: &name[shared..],
            tag: Tag::number(tag).to_le_bytes(),
            attr: if usual.apply(&self.attr) == attr {
                usual
            } else {
                Change::Other(attr)
            },
        };
        postcard::to_extend(&row, block).expect("plain values serialise");
        self.advance(&row);
    }

    /// Takes the next entry off a block.
    pub(super) fn read(&mut self, block: &mut &[u8]) -> Option<()> {
        let (row, rest) = postcard::take_from_bytes(block).ok()?;
        *block = rest;
        self.advance(&row);
        Some(())
    }

    fn advance(&mut self, row: &Row<'_>) {
        self.name.truncate(row.shared.into());
        self.name.extend_from_slice(row.rest);
        (self.attr, self.tag) = (
            row.attr.apply(&self.attr),
            Tag::new(u32::from_le_bytes(row.tag)),
        );
    }
}
