//! Names the content of a file in a scratch mount. One worker holds it, and it never changes.

use crate::{Fingerprint, MountId, WorkerId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// What the keys of scratch files start with. No key of an under store does.
pub const SCRATCH_PREFIX: &[u8] = b"/";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ScratchContent {
    /// The holder.
    pub worker: WorkerId,
    pub mount: MountId,
    /// Random.
    pub id: u64,
}

impl ScratchContent {
    /// The reverse of its text form.
    pub fn parse(text: &str) -> Option<ScratchContent> {
        let (hex, mount) = text.split_once('-')?;
        let both = u128::from_str_radix(hex, 16).ok()?;
        let content = ScratchContent {
            worker: WorkerId((both >> 64) as u64),
            mount: MountId(mount.parse().ok()?),
            id: both as u64,
        };
        (content.to_string() == text).then_some(content)
    }

    /// The fingerprint of a file with this content. An empty file has no content, and the default fingerprint.
    pub fn fingerprint(self, size: u64) -> Fingerprint {
        Fingerprint {
            size,
            mtime_ns: 0,
            etag: format!("\"{self}\""),
        }
    }

    /// What the fingerprints of a content and of its copies on other workers have in common. That of a copy has it in
    /// place of a time.
    pub fn lineage(fingerprint: &Fingerprint) -> Option<i64> {
        let own = ScratchContent::of(fingerprint)?.id.cast_signed();
        Some(
            Some(fingerprint.mtime_ns)
                .filter(|it| *it != 0)
                .unwrap_or(own),
        )
    }

    /// Whether a version of a file in a mount with an under store may be one that a worker holds.
    pub fn may_be_held(version: &Fingerprint, mount: MountId) -> bool {
        ScratchContent::of(version).is_some_and(|content| content.mount == mount)
    }

    /// The reverse of [`ScratchContent::fingerprint`]. Only for files of scratch mounts: S3 has etags of the same form,
    /// which the masters store compactly.
    pub fn of(fingerprint: &Fingerprint) -> Option<ScratchContent> {
        ScratchContent::parse(fingerprint.etag.strip_prefix('"')?.strip_suffix('"')?)
    }
}

impl fmt::Display for ScratchContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}{:016x}-{}", self.worker.0, self.id, self.mount)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_content_has_one_name() {
        let content = ScratchContent {
            worker: WorkerId(0xa),
            mount: MountId(7),
            id: u64::MAX,
        };
        let text = content.to_string();
        assert_eq!(text, "000000000000000affffffffffffffff-7");
        assert_eq!(ScratchContent::of(&content.fingerprint(5)), Some(content));
        assert_eq!(ScratchContent::of(&Fingerprint::default()), None);
        for other in [
            &text[1..],
            &text.to_uppercase(),
            &text.replace('-', "-0"),
            "../x-1",
        ] {
            assert_eq!(ScratchContent::parse(other), None, "{other}");
        }
    }
}
