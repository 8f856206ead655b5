//! Keeps a deletion or replacement from destroying a version that the cache has hidden (decision 107).

use crate::error::{Error, Result};
use forebay_meta::Meta;
use forebay_proto::v1::Seen;
use forebay_types::{Code, FileRef};

/// Fails if the `present` file under a name is an outside writer's, and the caller acts on an older version.
pub fn require_seen(meta: &Meta, present: &FileRef, seen: Option<Seen>) -> Result<()> {
    let ino = present.id.ino;
    let Some(seen) = seen.filter(|seen| seen.ino != ino.0) else {
        return Ok(());
    };
    // After a loss of the masters, the same objects have other inodes.
    let is_comparable = meta.loss().is_none_or(|loss| seen.ino >= loss.first_ino.0);
    let stored_ns = meta.stored_mtime_ns(ino)?;
    if is_comparable && stored_ns.is_some_and(|stored_ns| stored_ns <= seen.until_ns) {
        let key = String::from_utf8_lossy(&present.key);
        let text = format!(
            "the store has a newer version of '{key}' than was read here: read it again before you delete or replace it"
        );
        return Err(Error::new(Code::Unseen, text));
    }
    Ok(())
}
