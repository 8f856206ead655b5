//! Applies the large writes that a FUSE host of version 0.2 has acknowledged, but left in its queue.
//!
//! The queue is a memory file: slots of 1 MiB, followed by a header for each. A header has five numbers of 64 bits: the
//! place of the write in the order, the device and inode of its content, its offset, and its length. That is 0 in a free slot.

use super::{
    disk::{FOLIO, failed, write_at},
    file::Draft,
};
use forebay_client::Result;
use forebay_types::ContentId;
use std::{fs::File, future::ready, io, os::unix::fs::FileExt as _, sync::Arc};

const SLOT: u64 = 1 << 20;
const HEADER: u64 = 5 * size_of::<u64>() as u64;

struct Write {
    number: u64,
    content: ContentId,
    offset: u64,
    bytes: Vec<u8>,
}

/// Oldest first.
fn read(queue: &File) -> io::Result<Vec<Write>> {
    let (slots, mut writes) = (queue.metadata()?.len() / (SLOT + HEADER), Vec::new());
    for slot in 0..slots {
        let mut header = [[0; 8]; 5];
        queue.read_exact_at(header.as_flattened_mut(), slots * SLOT + slot * HEADER)?;
        let [number, device, inode, offset, length] = header.map(u64::from_ne_bytes);
        let mut bytes = vec![0; length.min(SLOT) as usize];
        queue.read_exact_at(&mut bytes, slot * SLOT)?;
        writes.push(Write {
            number,
            content: ContentId { device, inode },
            offset,
            bytes,
        });
    }
    writes.retain(|write| !write.bytes.is_empty());
    writes.sort_by_key(|write| write.number);
    Ok(writes)
}

/// Empties the queue, unless a write fails. Then it can be repeated.
pub(crate) async fn apply_queued(queue: &File, drafts: &[Arc<Draft>]) -> Result<()> {
    for write in read(queue).map_err(|error| failed("read", &error))? {
        let is_meant = |draft: &&Arc<Draft>| {
            ContentId::of(&draft.content()).is_ok_and(|id| id == write.content)
        };
        let Some(draft) = drafts.iter().find(is_meant) else {
            continue;
        };
        let content = draft.content();
        let apply = || {
            let written = write_at(&content, write.offset, &write.bytes, FOLIO);
            ready(written.map_err(|error| failed("write", &error)))
        };
        draft.context.with_room(&content, SLOT, apply).await?;
    }
    queue.set_len(0).map_err(|error| failed("resize", &error))
}
