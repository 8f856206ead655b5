//! What the feed needs of its store: keys that the tree neither shows nor lets programs create, and conditional
//! uploads.

use crate::error::{Error, Result};
use forebay_meta::Meta;
use forebay_types::{Code, MountId, MountSpec, Side};
use forebay_ufs::{ListPage, PROBE_PREFIX, UnderStore, events::Feed};
use forebay_ufs_spec::EventSource;

/// Of a feed below this directory, the directory is hidden, too. Any other one may also hold data.
const OWN: &str = "_forebay/";

/// The hidden directory of a mount with a feed.
pub(crate) struct Reserved {
    /// Ends in `/`.
    prefix: Vec<u8>,
}

impl Reserved {
    pub(crate) fn of(meta: &Meta, mount: Option<MountId>) -> Option<Reserved> {
        let EventSource::Feed(directory) = EventSource::of(&meta.mount(mount?)?.spec)? else {
            return None;
        };
        let prefix = if directory.starts_with(OWN) {
            OWN.into()
        } else {
            (directory + "/").into()
        };
        Some(Reserved { prefix })
    }

    /// Also the short-lived objects with which other clusters check the store.
    pub(crate) fn hides(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
            || self.prefix.strip_suffix(b"/") == Some(key)
            || key.starts_with(PROBE_PREFIX.as_bytes())
    }

    pub(crate) fn remove_from(&self, page: &mut ListPage) {
        page.objects.retain(|object| !self.hides(&object.key));
        page.prefixes.retain(|prefix| !self.hides(prefix));
    }
}

/// Refuses to create, rename or remove the feed or a directory above it. `prefix`: a key with `/` appended.
pub(crate) fn require_outside_feed(
    meta: &Meta,
    mount: Option<MountId>,
    prefix: &[u8],
) -> Result<()> {
    if Reserved::of(meta, mount).is_some_and(|it| it.hides(prefix) || it.prefix.starts_with(prefix))
    {
        let text = "the name is reserved for the feed of the mount: use another one";
        return Err(Error::new(Code::PermissionDenied, text));
    }
    Ok(())
}

/// Refuses a mount that would write a feed to a store that cannot hold one.
pub(crate) async fn check_feed(
    spec: &MountSpec,
    store: &dyn UnderStore,
) -> forebay_ufs::Result<()> {
    if spec.is_writable() && matches!(EventSource::of(spec), Some(EventSource::Feed(_))) {
        Feed::check(
            store
                .side(Side::Primary)
                .map_or(store, |primary| &**primary),
        )
        .await?;
    }
    Ok(())
}
