//! What freeing has done, for people.

use crate::v1::FreeResponse;
use forebay_types::ByteSize;
use std::fmt;

impl fmt::Display for FreeResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let copies = self.copies;
        let size = ByteSize(self.bytes);
        match self.workers {
            0 | 1 => write!(f, "dropped {copies} files from the cache ({size})")?,
            workers => write!(
                f,
                "dropped {copies} copies of files from {workers} workers ({size})"
            )?,
        }
        if !self.skipped.is_empty() {
            let names = self.skipped.join(", ");
            write!(
                f,
                "; workers that are down keep theirs, so repeat this when they are back: {names}"
            )?;
        }
        Ok(())
    }
}
