//! Gives up rows that the store refuses, when a person asks for that.

use super::Outbox;
use crate::{error::Result, paths::join};
use bytes::Bytes;
use forebay_meta::OutboxStep;
use forebay_types::policy::is_within;

impl Outbox {
    /// Lets the names at a path show the store again; with `is_recursive`, also those below. Returns their paths.
    pub async fn discard(&self, path: &[u8], is_recursive: bool) -> Result<Vec<Bytes>> {
        let mut discarded = Vec::new();
        for (mount, row) in self.meta.mounts() {
            for (key, refused) in self.meta.outbox(mount, b"")? {
                let name = key.strip_suffix(b"/").unwrap_or(&key);
                let own = join(row.spec.path.clone().into(), name);
                let is_meant = own == path || is_recursive && is_within(&own, path);
                if !(is_meant && refused.is_refused()) {
                    continue;
                }
                self.record(&(mount, key.clone()), OutboxStep::Discard)
                    .await?;
                // Otherwise it is just being sent again.
                if self.meta.outbox_row(mount, &key)?.is_none() {
                    discarded.push(own.into());
                }
                for key in [Some(&key), refused.wanted.copied_key()]
                    .into_iter()
                    .flatten()
                {
                    if let Some((dir, name)) = self.place_of(&(mount, key.clone()))? {
                        self.sync.compare_surprising(dir, &name).await?;
                    }
                }
            }
        }
        Ok(discarded)
    }
}
