//! Keys that the tree neither shows nor lets programs create: those of the feed, of probes, and the marks of a store.

use crate::{
    change::MARKS,
    error::{Error, Result},
};
use forebay_meta::Meta;
use forebay_types::{Code, MountId, MountSpec, Side};
use forebay_ufs::{ListPage, PROBE_PREFIX, UnderStore, events::Feed};
use forebay_ufs_spec::EventSource;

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
