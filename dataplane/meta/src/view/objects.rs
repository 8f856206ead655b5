//! What the clients of a gateway see of a file.

use crate::{error::Result, meta::Meta};
use forebay_types::{Ino, object::Headers};

impl Meta {
    /// When the under store got a file under its present key. Programs cannot set this time.
    pub fn uploaded_ns(&self, ino: Ino) -> Result<Option<i64>> {
        Ok(self.row(ino)?.map(|row| row.uploaded_ns()))
    }

    /// What [`Command::Describe`](crate::Command::Describe) has recorded of the present version.
    pub fn stored_headers(&self, ino: Ino) -> Result<Option<Headers>> {
        Ok(self
            .row(ino)?
            .and_then(|row| Some(row.extension.as_ref()?.object.headers.as_ref()?.headers())))
    }
}
