//! Keeps the chunks of a Zarr array as new as its metadata (decision 82).
//!
//! A reader opens the metadata, and then each chunk by its name. So no listing would show that the array was written again.

use crate::{
    error::Result,
    jobs::walk::{Filter, Found, Unlisted, walk},
    sync::Call,
    tree::{Namespace, Resolved, unknown},
};
use forebay_types::{Ino, Name, strict::ARRAY_MARKERS};
use quick_cache::sync::Cache;
use tokio::sync::mpsc;

/// Arrays and groups that are remembered. Any other one counts as changed.
const REMEMBERED: usize = 65_536;

/// The inode and the modification time of each of [`ARRAY_MARKERS`]. An array of the same shape has the same metadata, so only
/// the time may change.
type Markers = Vec<Option<(Ino, i64)>>;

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
        let mut markers = Markers::new();
        for name in ARRAY_MARKERS {
            let found = self.meta().lookup(dir, &Name::new(name)?)?;
            markers.push(found.map(|attr| (attr.ino, attr.mtime_ns)));
        }
        if self.arrays.0.get(&dir).as_ref() == Some(&markers) {
            return Ok(());
        }
        let start = Resolved {
            attr: self.meta().attr(dir)?.ok_or_else(|| unknown(dir))?,
            parent: dir,
            name: None,
        };
        let (out, mut found) = mpsc::channel(4);
        let relisted = Unlisted::RelistKnown(call.required_by("an array"));
        let walking = walk(self.clone(), start, Filter::default(), relisted, out);
        let checking = async {
            let mut is_complete = true;
            while let Some(found) = found.recv().await {
                is_complete &= !matches!(found, Found::Failed(..));
            }
            is_complete
        };
        // After a failure, the array is read as it is known, and its next reader tries again.
        if tokio::join!(walking, checking).1 {
            self.arrays.0.insert(dir, markers);
        }
        Ok(())
    }
}
