//! A file that another node renames while this one writes it becomes two files: the renamed inode, and the draft, which
//! ends as a conflict copy. They must not share a node, because the kernel has one size and one page cache for each.

use super::{failure::Result, file_system::Fs, open_drafts::id};
use crate::inodes::Backing;
use forebay_types::{Attr, FileKind, Ino, Name};
use forebay_vfs::{Entry, Leased};

/// The attributes of a file whose name leads to no draft.
fn published(found: &Leased<Option<Entry>>) -> Option<Attr> {
    let entry = found.value.as_ref()?;
    (entry.draft.is_none() && entry.attr.kind == FileKind::File).then_some(entry.attr)
}

impl<B: Backing> Fs<B> {
    /// Looks a name up, and gives its file another node if the present one stands for other content.
    pub(super) async fn find_entry(&self, dir: Ino, name: &Name) -> Result<Leased<Option<Entry>>> {
        let (volume, nodes) = (self.volume(), &self.drafts.nodes);
        let lookup = || self.vfs.patiently(dir, || volume.lookup(dir, name));
        let strictly = || volume.lookup_strictly(dir, name);
        let found = self.vfs.patiently(dir, strictly).await?;
        let Some(file) = published(&found).filter(|_| self.is_writable()) else {
            return Ok(found);
        };
        let node = nodes.peek(file.ino);
        if nodes.ino(node).is_some_and(|shown| shown != file.ino) {
            // Either the answer is just older than the node's inode, or that inode has not replaced this one.
            Box::pin(self.namespace().catch_up()).await?;
            let found = Box::pin(lookup()).await?;
            if published(&found).is_some_and(|now| now.ino == file.ino) {
                nodes.part(file.ino, node);
            }
            return Ok(found);
        }
        if volume.has_lost_name(id(node))
            || (file.links < 2 && volume.is_written_elsewhere(id(node), dir, name))
        {
            nodes.part(file.ino, node);
        }
        Ok(found)
    }
}
