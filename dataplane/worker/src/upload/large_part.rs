//! Parts of files that are read while they are sent.

use crate::draft::Drafts;
use bytes::Bytes;
use forebay_types::PAGE_SIZE;
use forebay_ufs::{Error, LargePart, Result};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use std::{fs::File, ops::Range, sync::Arc};

/// Bytes of the pages of one part that are on their way to the socket.
pub(super) const MEMORY: u64 = 4 * PAGE_SIZE;

pub(super) struct FilePart<'a> {
    pub(super) drafts: &'a Drafts,
    pub(super) content: &'a Arc<File>,
    pub(super) range: Range<u64>,
}

impl LargePart for FilePart<'_> {
    fn length(&self) -> u64 {
        self.range.end - self.range.start
    }

    fn pieces(&self) -> BoxStream<'_, Result<Bytes>> {
        let starts = stream::iter(self.range.clone().step_by(PAGE_SIZE as usize));
        let pieces = starts.then(move |start| async move {
            let range = start..self.range.end.min(start + PAGE_SIZE);
            let piece = self.drafts.part(self.content, range).await;
            piece.map_err(|error| Error::new(error.code, error.message))
        });
        pieces.boxed()
    }
}
