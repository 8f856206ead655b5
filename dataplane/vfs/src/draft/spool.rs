//! Content that is written once, from start to end, and has no name until a worker has stored it.

use super::{context::Context, disk::FOLIO, room::Room};
use forebay_client::Result;
use forebay_types::MountId;
use parking_lot::Mutex;
use std::{fs::File, sync::Arc};

/// Nothing is left of it when it is dropped.
pub(crate) struct Spool {
    pub(crate) file: Arc<File>,
    room: Mutex<Room>,
    size: u64,
}

impl Spool {
    pub(crate) async fn create(context: &Context, mount: MountId) -> Result<Spool> {
        let file = Arc::new(context.worker()?.create_draft(mount).await?);
        let room = Mutex::new(Room::of(&file));
        Ok(Spool {
            file,
            room,
            size: 0,
        })
    }

    pub(crate) async fn append(&mut self, context: &Context, bytes: &[u8]) -> Result<()> {
        let (offset, length) = (self.size, bytes.len() as u64);
        context
            .reserve(&self.file, &self.room, offset..offset + length)
            .await?;
        context.write_into(&self.file, offset, bytes, FOLIO).await?;
        self.size += length;
        Ok(())
    }
}
