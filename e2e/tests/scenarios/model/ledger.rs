//! What the under store may have of each file of a local directory, after the calls that were made on both. Pure.

use super::bed::Objects;
use std::collections::{BTreeMap, BTreeSet};

/// Size and checksum of a content; `None`: there is no object.
type Digest = Option<(usize, u32)>;

fn digest(content: Option<&Vec<u8>>) -> Digest {
    content.map(|content| (content.len(), crc32c::crc32c(content)))
}

/// The local directory: by key, an inode and its content.
pub(super) type Tree = BTreeMap<String, (u64, Vec<u8>)>;

/// What a call has done, beside changing contents.
#[derive(Default)]
pub(super) struct Effects {
    /// The inode whose content must be safe now.
    pub(super) acknowledged: Option<u64>,
    /// Any file may have been saved, as by a rename.
    pub(super) may_save_all: bool,
    /// Inodes that can be saved at any moment from now on, when the kernel releases a descriptor.
    pub(super) exposed: Vec<u64>,
    /// The kernel may have split a write.
    pub(super) has_pieces: bool,
}

struct File {
    present: Digest,
    /// `None`: any content.
    allowed: Option<BTreeSet<Digest>>,
    is_exposed: bool,
}

pub(super) struct Ledger {
    files: BTreeMap<u64, File>,
    inodes: BTreeMap<String, u64>,
    /// As with `write=back`, which uploads open files.
    exposes_all: bool,
}

impl Ledger {
    /// The store has all of `tree`.
    pub(super) fn new(tree: &Tree, exposes_all: bool) -> Ledger {
        let mut ledger = Ledger {
            files: BTreeMap::new(),
            inodes: BTreeMap::new(),
            exposes_all,
        };
        ledger.record(tree, &Effects::default());
        for file in ledger.files.values_mut() {
            file.allowed = Some([file.present].into());
        }
        ledger
    }

    pub(super) fn record(&mut self, tree: &Tree, effects: &Effects) {
        let files = tree.iter().filter(|(key, _)| !key.ends_with('/'));
        self.inodes = files.map(|(key, (ino, _))| (key.clone(), *ino)).collect();
        let named: BTreeMap<_, _> = self.inodes.iter().map(|(key, ino)| (*ino, key)).collect();
        self.files.retain(|ino, _| named.contains_key(ino));
        for (ino, key) in named {
            let present = digest(Some(&tree[key].1));
            let file = self.files.entry(ino).or_insert_with(|| File {
                present: None,
                allowed: Some([None].into()),
                is_exposed: self.exposes_all,
            });
            file.is_exposed |= effects.exposed.contains(&ino);
            let has_changed = std::mem::replace(&mut file.present, present) != present;
            if effects.acknowledged == Some(ino) {
                file.allowed = Some([present].into());
            } else if file.is_exposed && has_changed && effects.has_pieces {
                file.allowed = None;
            } else if let Some(allowed) = &mut file.allowed
                && (file.is_exposed || effects.may_save_all)
            {
                allowed.insert(present);
            }
        }
    }

    /// Fails unless the store has each file as it was acknowledged, or as it may have been saved since.
    pub(super) fn check(&self, stored: &Objects) -> Result<(), String> {
        for (key, ino) in &self.inodes {
            let found = digest(stored.get(key));
            if let Some(allowed) = &self.files[ino].allowed
                && !allowed.contains(&found)
            {
                return Err(format!(
                    "the store has {found:?} as {key}, not one of {allowed:?}"
                ));
            }
        }
        Ok(())
    }
}
