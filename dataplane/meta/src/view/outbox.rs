//! Reads of the outbox.

use crate::{
    error::Result,
    meta::Meta,
    table::{
        outbox::{self, OutboxRow},
        schema,
    },
};
use bytes::Bytes;
use forebay_types::{Ino, MountId, ScratchContent};

impl Meta {
    pub fn outbox_row(&self, mount: MountId, key: &[u8]) -> Result<Option<OutboxRow>> {
        outbox::get(&*self.kv, mount, key)
    }

    /// The rows whose keys start with `prefix`, in the order of their keys.
    pub fn outbox(&self, mount: MountId, prefix: &[u8]) -> Result<Vec<(Bytes, OutboxRow)>> {
        outbox::below(&*self.kv, mount, prefix).collect()
    }

    /// The file that has a held content.
    pub fn file_with(&self, content: ScratchContent) -> Result<Option<Ino>> {
        let row = self.kv.get(&schema::content(content))?;
        let row = row.filter(|row| !row.is_empty() && self.mount(content.mount).is_some());
        row.map(|row| schema::decode(&row, "held file")).transpose()
    }

    /// Whether a file had a content, which its worker has yet to delete.
    pub fn is_garbage(&self, content: ScratchContent) -> Result<bool> {
        Ok(self.kv.get(&schema::garbage(content))?.is_some())
    }

    /// Whether the store lacks a file under its own key.
    pub fn is_elsewhere(&self, ino: Ino) -> Result<bool> {
        Ok(self.row(ino)?.is_some_and(|row| row.elsewhere().is_some()))
    }
}
