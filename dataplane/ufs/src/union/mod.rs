//! Two stores as one (`docs/internals/writing.md`). The primary store gets all writes, and wins if both have a key.
//!
//! The union has no state, and a fingerprint does not say which store it is from: a version is read wherever it is found.
//! So files keep their fingerprints when a secondary store is added or removed.

mod directories;
mod in_use;
mod listing;
mod overlap;
mod reading;
#[cfg(test)]
mod tests;
mod writer;

use crate::{description::Detail, writer::writer_of};
pub use directories::create_parent;
pub use in_use::{SecondariesInUse, secondary_id};
pub(crate) use overlap::require_apart;

use crate::{
    description::Description,
    error::{Error, Result},
    under_store::{Body, Depth, ListPage, Object, Requests, UnderStore},
    writer::StoreWriter,
};
use async_trait::async_trait;
use forebay_types::{Access, Code, Fingerprint, MountSpec, Side};
use futures::{TryFutureExt as _, future::try_join, stream::BoxStream};
use reading::Reader;
use std::{ops::Range, sync::Arc};

/// Two stores as one. The primary store gets all writes, and wins if both have a key.
pub struct Union {
    primary: Arc<dyn UnderStore>,
    secondary: Arc<dyn UnderStore>,
    reader: Arc<Reader>,
    is_secondary_writable: bool,
}

impl Union {
    /// The union of the two stores of a mount.
    pub fn new(mount: &MountSpec, [primary, secondary]: [Arc<dyn UnderStore>; 2]) -> Union {
        Union {
            reader: Arc::new(Reader::new([primary.clone(), secondary.clone()])),
            is_secondary_writable: mount.is_secondary_writable(),

            primary,
            secondary,
        }
    }

    fn store(&self, side: Side) -> &Arc<dyn UnderStore> {
        match side {
            Side::Primary => &self.primary,
            Side::Secondary => &self.secondary,
        }
    }

    /// The store whose object the union would show.
    async fn side_with(&self, key: &[u8]) -> Result<Side> {
        Ok(match self.primary.version(key).await? {
            Some(_) => Side::Primary,
            None => Side::Secondary,
        })
    }

    fn writer_of(&self, side: Side) -> Result<&dyn StoreWriter> {
        if side == Side::Secondary && !self.is_secondary_writable {
            let text = "the secondary store has this name, and is read-only";
            return Err(Error::new(Code::ReadOnly, text));
        }
        writer_of(&**self.store(side))
    }
}

/// Says which store has failed.
pub(crate) fn of_secondary(error: Error) -> Error {
    let message = format!("secondary store: {}", error.message);
    Error { message, ..error }
}

fn changed(key: &[u8]) -> Error {
    let text = format!("'{}' has changed in its stores", key.escape_ascii());
    Error::new(Code::Stale, text)
}

/// The prefix of the directory that a key or prefix is in.
fn parent(key: &[u8]) -> &[u8] {
    let name = key.strip_suffix(b"/").unwrap_or(key);
    &key[..name
        .iter()
        .rposition(|byte| *byte == b'/')
        .map_or(0, |slash| slash + 1)]
}

#[async_trait]
impl UnderStore for Union {
    fn list(&self, prefix: &[u8], depth: Depth) -> BoxStream<'static, Result<ListPage>> {
        let stores = [self.primary.clone(), self.secondary.clone()];
        match depth {
            Depth::Directory => listing::directory(stores, prefix),
            Depth::Recursive => listing::recursive(stores, prefix),
        }
    }

    async fn stat(&self, key: &[u8]) -> Result<Object> {
        for store in [&self.primary, &self.secondary] {
            match store.stat(key).await {
                Err(error) if error.code == Code::NotFound => {}
                found => return found,
            }
        }
        // It may have moved between the two requests.
        self.primary.stat(key).await
    }

    async fn describe(
        &self,
        key: &[u8],
        expected: Option<&Fingerprint>,
        detail: Detail,
    ) -> Result<Description> {
        let store = self.store(self.side_with(key).await?);
        store.describe(key, expected, detail).await
    }

    fn side(&self, side: Side) -> Option<&Arc<dyn UnderStore>> {
        Some(self.store(side))
    }

    async fn has_directory(&self, prefix: &[u8]) -> Result<bool> {
        // The last file may move between the first two requests.
        Ok(self.primary.has_directory(prefix).await?
            || self.secondary.has_directory(prefix).await?
            || self.primary.has_directory(prefix).await?)
    }

    async fn directory_access(&self, prefix: &[u8]) -> Result<Option<Access>> {
        match self.primary.directory_access(prefix).await? {
            None => self.secondary.directory_access(prefix).await,
            found => Ok(found),
        }
    }

    async fn read(&self, key: &[u8], range: Range<u64>, expected: &Fingerprint) -> Result<Body> {
        self.reader.read(key, range, expected).await
    }

    async fn probe(&self) -> Result<()> {
        let secondary = self.secondary.probe().map_err(of_secondary);
        try_join(self.primary.probe(), secondary).await.map(drop)
    }

    async fn alive(&self) -> Result<()> {
        let secondary = self.secondary.alive().map_err(of_secondary);
        try_join(self.primary.alive(), secondary).await.map(drop)
    }

    fn writer(&self) -> Option<&dyn StoreWriter> {
        self.primary.writer().map(|_| self as &dyn StoreWriter)
    }

    fn requests(&self) -> Requests {
        let mut secondary = self.secondary.requests();
        if !self.is_secondary_writable {
            secondary.unanswered = 0;
        }
        secondary.combine(self.primary.requests(), u64::saturating_add)
    }

    fn take_requests_by_directory(&self) -> Vec<(Vec<u8>, Requests)> {
        [&self.primary, &self.secondary]
            .map(|it| it.take_requests_by_directory())
            .concat()
    }
}
