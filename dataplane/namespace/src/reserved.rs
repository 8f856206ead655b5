//! Keys that programs may not change: those of the feed, of probes and the marks of a store, which the tree does not show
//! either, and for a while those of a directory that is renamed in the background.

use crate::error::{Error, Result};
use forebay_meta::Meta;
use forebay_types::{Code, MountId};
use forebay_ufs::{ListPage, PROBE_PREFIX};
use forebay_ufs_spec::EventSource;

/// The directory with the marks of a store that belongs to a mount with two.
pub const MARKS: &str = ".forebay-marks/";
/// Of a feed below this directory, the directory is hidden, too. Any other one may also hold data.
const OWN: &str = "_forebay/";

/// The hidden directories of a mount.
pub(crate) struct Reserved {
    /// Ends in `/`.
    feed: Option<Vec<u8>>,
}

impl Reserved {
    pub(crate) fn of(meta: &Meta, mount: Option<MountId>) -> Reserved {
        let feed = match mount.and_then(|mount| EventSource::of(&meta.mount(mount)?.spec)) {
            Some(EventSource::Feed(directory)) if directory.starts_with(OWN) => Some(OWN.into()),
            Some(EventSource::Feed(directory)) => Some((directory + "/").into()),
            _ => None,
        };
        Reserved { feed }
    }

    pub(crate) fn hides(&self, key: &[u8]) -> bool {
        let mut hidden = self.feed.as_deref().into_iter().chain([MARKS.as_bytes()]);
        hidden.any(|prefix| key.starts_with(prefix) || prefix.strip_suffix(b"/") == Some(key))
            || key.starts_with(PROBE_PREFIX.as_bytes())
    }

    pub(crate) fn remove_from(&self, page: &mut ListPage) {
        page.objects.retain(|object| !self.hides(&object.key));
        page.prefixes.retain(|prefix| !self.hides(prefix));
    }
}

/// Refuses to create, rename or remove such a key or a directory above it. `prefix`: a key with `/` appended.
pub(crate) fn require_outside_feed(
    meta: &Meta,
    mount: Option<MountId>,
    prefix: &[u8],
) -> Result<()> {
    let reserved = Reserved::of(meta, mount);
    if reserved.hides(prefix) || reserved.feed.is_some_and(|feed| feed.starts_with(prefix)) {
        let text = "the name is reserved for the feed or the marks of the mount: use another one";
        return Err(Error::new(Code::PermissionDenied, text));
    }
    Ok(())
}

/// Refuses to change a key or prefix that a background rename concerns: with `Renaming`, which makes clients wait, or
/// with `Busy` while the rename fails. `prefix` is empty or ends in `/`, also for a file.
pub(crate) fn require_renamed(meta: &Meta, mount: Option<MountId>, prefix: &[u8]) -> Result<()> {
    let mut renames = meta.renames().into_iter().map(|(_, rename)| rename);
    let Some(rename) =
        renames.find(|rename| mount.is_some_and(|mount| rename.overlaps(mount, prefix)))
    else {
        return Ok(());
    };
    // Without names, which the caller may not be allowed to know.
    Err(match rename.failure {
        None => Error::new(
            Code::Renaming,
            "the under store is still following the rename of a directory",
        ),
        Some(_) => Error::new(
            Code::Busy,
            "the under store cannot follow the rename of a directory: see 'forebay report', or give the directory its former name again",
        ),
    })
}
