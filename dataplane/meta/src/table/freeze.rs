//! The lists of frozen mounts. A mount with the option and without a row has lost its list.

use super::schema;
use crate::error::Result;
use forebay_kv::Read;
use forebay_types::MountId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Freeze {
    /// The entry of the journal that has started it. Listings from before do not count.
    pub index: u64,
    /// Its start. A directory whose last listing has exactly this time is frozen.
    pub since_ns: i64,
    /// Set once all directories are frozen.
    pub list: Option<FrozenList>,
    /// Files that were found replaced or deleted, as far as they are recorded as problems.
    pub changed: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrozenList {
    pub files: u64,
    pub bytes: u64,
    pub digest: u128,
}

pub(crate) fn rows(reader: &dyn Read) -> Result<BTreeMap<MountId, Freeze>> {
    let range = schema::freezes();
    reader
        .scan(range.start.as_slice()..range.end.as_slice())
        .map(|row| {
            let (key, value) = row?;
            Ok((schema::mount_of(&key)?, schema::decode(&value, "freeze")?))
        })
        .collect()
}
