//! Tells clients which files are live, and which of their versions continue each other (`docs/internals/writing.md`).

use crate::{error::Result, tree::awaited_key};
use forebay_meta::Meta;
use forebay_types::{FileRef, Ino, LiveFiles, MountId, Op};
use quick_cache::sync::Cache;
use std::sync::Arc;

/// Values of the option that stay compiled.
const REMEMBERED: usize = 1_024;

pub(crate) struct Live(Cache<String, Arc<LiveFiles>>);

impl Default for Live {
    fn default() -> Live {
        Live(Cache::new(REMEMBERED))
    }
}

impl Live {
    pub(crate) fn files(&self, meta: &Meta, mount: MountId) -> Option<Arc<LiveFiles>> {
        let spec = meta.mount(mount)?.spec;
        self.0
            .get_or_insert_with(spec.live()?, || LiveFiles::of(&*spec).map(Arc::new))
            .ok()
    }

    /// The value of [`FileRef::live`].
    pub(crate) fn of(&self, meta: &Meta, file: &FileRef) -> Option<Ino> {
        let files = self.files(meta, file.mount)?;
        let ino = file.id.ino;
        let awaited = awaited_key(meta, ino).ok().flatten();
        files
            .contains(awaited.as_deref().unwrap_or(&file.key))
            .then(|| first(meta, ino).unwrap_or(ino))
    }
}

fn first(meta: &Meta, ino: Ino) -> Result<Ino> {
    Ok(meta
        .details(ino)?
        .and_then(|details| details.xattrs.live())
        .unwrap_or(ino))
}

/// Records in a publication that its content starts with that of the inode `extends`.
pub(crate) fn continue_from(meta: &Meta, extends: Ino, op: &mut Op) -> Result<()> {
    if let Op::Publish { parent, name, content, details, .. } = op
&& let Some(present) = meta.lookup(*parent, name)?
// A comparison may have found the upload first. Any other version may have appends of its own.
&& (present.ino == extends || present.serial == present.ino && meta.file_ref(present.ino)?.is_some_and(|file| file.fingerprint == *content))
    {
        details.xattrs.set_live(Some(first(meta, extends)?));
    }
    Ok(())
}
