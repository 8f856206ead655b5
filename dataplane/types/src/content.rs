//! Files on the disks of a node that programs have written.

use std::{fs::File, io, os::unix::fs::MetadataExt as _};

/// Identifies written content while it is open or dirty.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ContentId {
    pub device: u64,
    pub inode: u64,
}

impl ContentId {
    pub fn of(content: &File) -> io::Result<ContentId> {
        let metadata = content.metadata()?;
        Ok(ContentId {
            device: metadata.dev(),
            inode: metadata.ino(),
        })
    }
}
