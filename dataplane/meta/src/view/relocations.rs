//! Reads that concern moves between stores.

use crate::{
    error::Result,
    meta::Meta,
    table::{
        relocation::{self, Relocation},
        schema,
    },
};
use bytes::Bytes;
use forebay_types::MountId;

impl Meta {
    /// The objects whose deletion may still be under way.
    pub fn pending_deletions(&self) -> Result<Vec<(MountId, Bytes)>> {
        let range = schema::deletions();
        let rows = self.kv.scan(range.start.as_slice()..range.end.as_slice());
        rows.map(|row| schema::into_deletion(row?.0)).collect()
    }

    /// What is recorded about the move of an object.
    pub fn relocation(&self, mount: MountId, key: &[u8]) -> Result<Option<Relocation>> {
        relocation::get(&*self.kv, mount, key)
    }

    /// Up to `limit` such rows after a key.
    pub fn relocations(
        &self,
        mount: MountId,
        after: &[u8],
        limit: usize,
    ) -> Result<Vec<(Bytes, Relocation)>> {
        let range = schema::relocations(mount, after);
        let rows = self.kv.scan(range.start.as_slice()..range.end.as_slice());
        let rows = rows.take(limit).map(|row| {
            let (key, value) = row?;
            Ok((
                schema::into_store_key(key),
                schema::decode(&value, "relocation")?,
            ))
        });
        rows.collect()
    }
}
