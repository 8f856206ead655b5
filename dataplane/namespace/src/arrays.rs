//! Keeps the chunks of a Zarr array as new as its metadata (decision 82).
//!
//! A reader opens the metadata, and then each chunk by its name. So no listing would show that the array was written again.

use crate::{
    error::Result,
    jobs::walk::{Filter, Found, Unlisted, walk},
    sync::Call,
    tree::{Namespace, Resolved, unknown},
};
use forebay_types::{Code, Ino, Name, strict::ARRAY_MARKERS};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quick_cache::sync::Cache;
use tokio::sync::mpsc;

/// Arrays and groups that are remembered. Any other one is listed once.
const REMEMBERED: usize = 65_536;
/// Entries of a group among which its members are looked for, …
const MEMBERS: usize = 1_000;
/// … and members that are revalidated at a time.
const PARALLEL: usize = 16;
/// Writers store the metadata first. An array that has changed is listed at each open until its newest file has this age.
const SETTLED_NS: i64 = 60_000_000_000;

/// The [`ARRAY_MARKERS`] of a directory, each with its inode and modification time. An array of the same shape has the same
/// metadata, so only the time may change.
type Markers = Vec<(Name, Ino, i64)>;

/// By directory, the markers that it had when everything below it was last listed.
pub(crate) struct Arrays(Cache<Ino, Markers>);

impl Default for Arrays {
    fn default() -> Arrays {
        Arrays(Cache::new(REMEMBERED))
    }
}

impl Namespace {
    /// Lists all that is known below a directory if its markers have changed. `call` has just revalidated one of them.
    pub(crate) async fn follow_array(&self, dir: Ino, call: Call) -> Result<()> {
        match self.follow_group(dir, call).await {
            // A member that was just removed, or is denied, does not keep the others from being read.
            Err(error) if matches!(error.code, Code::NotFound | Code::PermissionDenied) => Ok(()),
            followed => followed,
        }
    }

    async fn follow_group(&self, dir: Ino, call: Call) -> Result<()> {
        let mut level = vec![dir];
        while !level.is_empty() {
            let members = stream::iter(level).map(|dir| self.follow_markers(dir, call));
            level = members.buffer_unordered(PARALLEL).try_concat().await?;
            // With consolidated metadata, a reader opens no marker of the members of a group.
            let revalidated =
                stream::iter(level.clone()).map(|dir| self.revalidate_markers(dir, call));
            revalidated
                .buffer_unordered(PARALLEL)
                .try_collect::<()>()
                .await?;
        }
        Ok(())
    }

    fn markers(&self, dir: Ino) -> Result<Markers> {
        let mut markers = Markers::new();
        for name in ARRAY_MARKERS {
            let name = Name::new(name)?;
            let found = self.meta().lookup(dir, &name)?;
            markers.extend(found.map(|attr| (name, attr.ino, attr.mtime_ns)));
        }
        Ok(markers)
    }

    /// Revalidates the first marker, which every writer of the array stores.
    async fn revalidate_markers(&self, dir: Ino, call: Call) -> Result<()> {
        match self.markers(dir)?.first() {
            Some((name, ..)) => self.sync().revalidate(dir, name, call).await,
            None => Ok(()),
        }
    }

    /// Returns the known members of a group whose own markers are unchanged.
    async fn follow_markers(&self, dir: Ino, call: Call) -> Result<Vec<Ino>> {
        let markers = self.markers(dir)?;
        let before = self.arrays.0.get(&dir);
        if before.as_ref() == Some(&markers) {
            let mut members = Vec::new();
            for member in self.meta().subdirectories(dir, None, MEMBERS)?.0 {
                if !self.markers(member)?.is_empty() && self.sync().follows_store(member)? {
                    members.push(member);
                }
            }
            return Ok(members);
        }
        let start = Resolved {
            attr: self.meta().attr(dir)?.ok_or_else(|| unknown(dir))?,
            parent: dir,
            name: None,
        };
        let recent = Filter::default().since(Some(self.now_ns() - SETTLED_NS));
        let relisted = Unlisted::RelistKnown(call.required_by("an array"));
        let (out, mut found) = mpsc::channel(4);
        let walking = walk(self.clone(), start, recent, relisted, out);
        let checking = async {
            let mut is_settled = true;
            while let Some(found) = found.recv().await {
                is_settled &= match found {
                    Found::Directory(_) => true,
                    Found::Files(_) => before.is_none(),
                    // The array is read as it is known, and its next reader tries again.
                    Found::Failed(..) => false,
                };
            }
            is_settled
        };
        if tokio::join!(walking, checking).1 {
            self.arrays.0.insert(dir, markers);
        }
        Ok(Vec::new())
    }
}
