//! Gives a directory back to the kernel after that has taken it for removed.
//!
//! After an `rmdir`, or a rename onto a directory, the kernel refuses all use of the inode that it has under that name.
//! Another node may just have moved that one elsewhere. A new *generation* makes the kernel start another inode for it.

use forebay_types::Ino;
use quick_cache::sync::Cache;

/// Names and directories that are remembered.
const REMEMBERED: usize = 16_384;

/// A directory and a name, as the kernel knows them.
type Entry<'a> = (Ino, &'a [u8]);

pub(crate) struct ReplacedDirectories {
    /// The directory that the kernel has under a name.
    shown: Cache<(Ino, Vec<u8>), Ino>,
    generations: Cache<Ino, u64>,
}

impl Default for ReplacedDirectories {
    fn default() -> ReplacedDirectories {
        ReplacedDirectories {
            shown: Cache::new(REMEMBERED),
            generations: Cache::new(REMEMBERED),
        }
    }
}

impl ReplacedDirectories {
    /// Records that the kernel learns of a directory, and returns its generation.
    pub(crate) fn show(&self, (parent, name): Entry<'_>, node: Ino) -> u64 {
        self.shown.insert((parent, name.to_vec()), node);
        self.generations.get(&node).unwrap_or(0)
    }

    /// To be called when the kernel learns that it has no directory under a name.
    pub(crate) fn forget(&self, (parent, name): Entry<'_>) -> Option<Ino> {
        Some(self.shown.remove(&(parent, name.to_vec()))?.1)
    }

    /// To be called when it learns that it has removed what it had under a name.
    pub(crate) fn remove(&self, entry: Entry<'_>) {
        if let Some(node) = self.forget(entry) {
            let generation = self.generations.get(&node).unwrap_or(0);
            self.generations.insert(node, generation + 1);
        }
    }

    pub(crate) fn rename(&self, from: Entry<'_>, to: Entry<'_>) {
        if let Some(moved) = self.forget(from) {
            self.remove(to);
            self.show(to, moved);
        }
    }

    pub(crate) fn exchange(&self, one: Entry<'_>, other: Entry<'_>) {
        let moves = [(self.forget(one), other), (self.forget(other), one)];
        for (moved, to) in moves {
            if let Some(moved) = moved {
                self.show(to, moved);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directory_that_the_kernel_has_replaced_gets_a_new_generation() {
        let all = ReplacedDirectories::default();
        let at = |name: &'static str| (Ino::ROOT, name.as_bytes());
        all.show(at("current"), Ino(7));
        all.show(at("staging"), Ino(8));
        all.rename(at("staging"), at("current"));
        assert_eq!(all.show(at("previous"), Ino(7)), 1);
        all.rename(at("current"), at("staging"));
        assert_eq!(all.show(at("staging"), Ino(8)), 0);
    }
}
