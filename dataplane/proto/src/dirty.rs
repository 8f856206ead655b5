//! Sums of dirty files, and how messages describe them.

use crate::v1::DirtyFiles;
use bytes::Bytes;
use forebay_types::ByteSize;
use jiff::Timestamp;
use std::fmt;

impl DirtyFiles {
    /// The sum, without a prefix. `None` if there are no parts.
    pub fn total(parts: impl IntoIterator<Item = DirtyFiles>) -> Option<DirtyFiles> {
        let total = parts.into_iter().reduce(|a, b| DirtyFiles {
            prefix: a.prefix,
            is_summary: a.is_summary || b.is_summary,
            files: a.files.saturating_add(b.files),
            bytes: a.bytes.saturating_add(b.bytes),
            oldest_ns: a.oldest_ns.min(b.oldest_ns),
            newest_ns: a.newest_ns.max(b.newest_ns),
            failed: a.failed.saturating_add(b.failed),
            error: a.error.max(b.error),
        })?;
        Some(DirtyFiles {
            prefix: Bytes::new(),
            ..total
        })
    }

    /// Since when the oldest has waited, in whole seconds.
    pub fn since(&self) -> Timestamp {
        Timestamp::from_second(self.oldest_ns / 1_000_000_000).unwrap_or_default()
    }
}

impl fmt::Display for DirtyFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = ByteSize(self.bytes);
        match self.files {
            0 => write!(f, "replicas of files have")?,
            1 => write!(f, "1 file ({size}) has")?,
            files => write!(f, "{files} files ({size}) have")?,
        }
        write!(
            f,
            " been waiting for the under store since {}",
            self.since()
        )?;
        if self.failed > 0 {
            write!(f, "; {} failed to upload: {}", self.failed, self.error)?;
        }
        Ok(())
    }
}
