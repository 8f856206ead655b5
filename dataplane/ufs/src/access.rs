//! The rules for modes and owners that directories and HDFS have in common (`docs/internals/metadata.md`). Pure.

use crate::options::Options;
use forebay_types::mount_option::{FILE_MODE, GID, UID};

/// Whose modes and owners the programs in a mount see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    Store,
    /// Options replace some of those of its files.
    Options,
    /// The store reports none: a Dataset decides which pods may read, and their users are not those of the store.
    Pods,
}

impl View {
    /// For a mount that is not one for pods.
    pub(crate) fn of(options: &Options) -> View {
        if [FILE_MODE, UID, GID].iter().any(|key| options.has(key)) {
            View::Options
        } else {
            View::Store
        }
    }
}

/// The mode to write for one that a program has set. The owner keeps what Forebay needs to read a file back, and to upload
/// into a directory. A file may belong to Forebay's user, so it never becomes set-user-ID.
pub(crate) fn written_mode(mode: u16, is_directory: bool) -> u16 {
    if is_directory {
        mode & 0o3777 | 0o700
    } else {
        mode & 0o777 | 0o400
    }
}

/// The mode of a file that is renamed over another one, unless the view is that of the store. Editors give such a file the
/// mode that they have seen, which must not open up the file that it replaces.
pub(crate) fn replacing_mode(own: u16, replaced: u16) -> u16 {
    own & (replaced | !0o066)
}

/// Whether the group or others can read with the mode `present`, and not with `wanted`.
pub(crate) fn is_more_readable(present: u16, wanted: u16) -> bool {
    present & !wanted & 0o044 != 0
}
