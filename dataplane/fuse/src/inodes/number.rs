//! Numbers under which the kernel knows an inode. There are several if the worker can no longer serve the file from where
//! it was first opened.

use forebay_types::Ino;

/// The first node id of a file that can be written.
pub(crate) const FIRST_MUTABLE: u64 = 1 << 63;

/// Whether the kernel may write to a node.
pub(crate) fn is_mutable(node: Ino) -> bool {
    node.0 >= FIRST_MUTABLE
}

/// Distance of the numbers of one inode. The masters' numbers are smaller.
const STEP: u64 = 1 << 56;
/// How many there are.
const NUMBERS: u64 = 127;
/// The first number of symbolic links. Files that can be written have the numbers behind them.
const LINKS: u64 = NUMBERS * STEP;

/// The masters' number of what the kernel knows as `ino`.
pub(crate) fn master_ino(ino: Ino) -> Ino {
    Ino(ino.0 % STEP)
}

/// The kernel's number of a symbolic link, which the masters know as a file.
pub(crate) fn link_ino(ino: Ino) -> Ino {
    Ino(master_ino(ino).0 + LINKS)
}

pub(crate) fn is_link(ino: Ino) -> bool {
    (LINKS..LINKS + STEP).contains(&ino.0)
}

/// All numbers under which the kernel may know the masters' `ino`, that one first.
pub(super) fn kernel_inos(ino: Ino) -> impl Iterator<Item = Ino> {
    (0..NUMBERS).map(move |n| Ino(ino.0 + n * STEP))
}
