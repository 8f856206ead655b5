//! Keeps a deletion or replacement from destroying a version that the cache has hidden (`docs/internals/writing.md`).

use crate::{
    error::{Error, Result},
    ports::Journal,
};
use forebay_meta::{Command, Meta, UfsEntry, UfsKind};
use forebay_proto::v1::Seen;
use forebay_types::{Code, FileRef, Ino, Name};
use forebay_ufs::Object;

/// Fails if the `present` file under a name is an outside writer's, and the caller acts on an older version.
pub fn require_seen(meta: &Meta, present: &FileRef, seen: Option<Seen>) -> Result<()> {
    let ino = present.id.ino;
    let Some(seen) = seen.filter(|seen| seen.ino != ino.0) else {
        return Ok(());
    };
    // After a loss of the masters, the same objects have other inodes.
    let is_comparable = meta.loss().is_none_or(|loss| seen.ino >= loss.first_ino.0);
    let stored_ns = meta.outside_mtime_ns(ino)?;
    if is_comparable && stored_ns.is_some_and(|stored_ns| stored_ns <= seen.until_ns) {
        let key = String::from_utf8_lossy(&present.key);
        let text = format!(
            "the store has a newer version of '{key}' than was read here: read it again before you delete or replace it"
        );
        return Err(Error::new(Code::Unseen, text));
    }
    Ok(())
}

/// Records an object that the rename of `dir` copies, if the tree has an older version under its `key` in that directory.
/// Otherwise the next comparison would find the copy, whose time is later than every read.
pub(crate) async fn record_original(
    meta: &Meta,
    journal: &dyn Journal,
    dir: Ino,
    key: &[u8],
    original: &Object,
) -> Result<()> {
    let mut ino = dir;
    let mut place = None;
    for segment in key.split(|byte| *byte == b'/') {
        let Ok(name) = Name::new(segment.to_vec()) else {
            return Ok(());
        };
        let Some(found) = meta.lookup(ino, &name)? else {
            return Ok(());
        };
        place = Some((ino, name));
        ino = found.ino;
    }
    if let Some(((parent, name), known)) = place.zip(meta.file_ref(ino)?)
        && known.fingerprint != original.fingerprint
    {
        let kind = UfsKind::File {
            fingerprint: original.fingerprint.clone(),
            mtime_ns: original.mtime_ns,
            access: None,
        };
        let entries = vec![UfsEntry { name, kind }];
        let upsert = Command::UpsertEntries { parent, entries };
        journal.propose(upsert).await?;
    }
    Ok(())
}
