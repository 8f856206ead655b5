//! Keeps a program from deleting or replacing a version that the mount has hidden from it.

use super::{failure::Result, file_system::Fs};
use crate::inodes::Backing;
use forebay_proto::v1::Seen;
use forebay_types::Ino;
use forebay_vfs::{Place, Writer};

impl<B: Backing> Fs<B> {
    /// The name under which the kernel has looked a file up, in a writable mount.
    pub(super) fn looked_up(&self, node: Ino) -> Option<Place> {
        Some(self.writing.as_ref()?.lookups.get(&node)?.0)
    }

    /// Records that a thread has opened a node for reading, and gets the content of `ino`.
    pub(crate) fn note_read(&self, node: Ino, thread: u32, ino: Ino) {
        if let Some((writing, place)) = self.writing.as_ref().zip(self.looked_up(node)) {
            writing.served.note(place, thread, ino);
        }
    }

    /// Lets `change` delete or replace a name, with what was read of it.
    pub(super) async fn sparing<T, F: Future<Output = forebay_client::Result<T>>>(
        &self,
        place: Option<&Place>,
        thread: u32,
        change: impl FnOnce(Option<Seen>) -> F,
    ) -> Result<T> {
        Ok(match self.writing.as_ref().zip(place) {
            Some((writing, place)) => writing.served.change(place, thread, change).await?,
            None => change(None).await?,
        })
    }

    /// Lets `rename` move a file, with what was read of its new name and of its old one.
    pub(super) async fn rename_sparing<F: Future<Output = forebay_client::Result<()>>>(
        &self,
        from: &Place,
        to: &Place,
        thread: u32,
        rename: impl Fn(Option<Seen>, Option<Seen>) -> F,
    ) -> Result<()> {
        let renamed = match &self.writing {
            Some(writing) => writing.served.rename(from, to, thread, rename).await,
            None => rename(None, None).await,
        };
        Ok(renamed?)
    }

    /// Cuts a file to no bytes.
    pub(super) async fn empty(&self, node: Ino, writer: &Writer, thread: u32) -> Result<()> {
        let check = |seen| writer.require_seen(seen);
        self.sparing(self.looked_up(node).as_ref(), thread, check)
            .await?;
        Ok(writer.resize(0).await?)
    }
}
