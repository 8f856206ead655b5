//! What is known of objects that are moved between the two stores of a mount (`docs/internals/writing.md`).

use super::schema;
use crate::error::Result;
use bytes::Bytes;
use forebay_kv::Read;
use forebay_types::{Fingerprint, Ino, MountId, Name, Side};
use serde::{Deserialize, Serialize};

/// The row of one key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relocation {
    pub to: Side,
    /// The version in the other store.
    pub source: Fingerprint,
    pub state: RelocationState,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RelocationState {
    /// A copy may appear at any time.
    Copying,
    /// The copy was read back then. This stays true after either object is gone.
    Copied { copy: Fingerprint, since_ns: i64 },
    /// The primary store has other bytes under the key.
    Hidden,
}

/// A change of such a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relocate {
    pub mount: MountId,
    pub key: Bytes,
    /// The directory and name of the key.
    pub place: (Ino, Name),
    pub row: Relocation,
    /// The stores show the copy from now on.
    pub shows_copy: bool,
}

impl Relocation {
    /// The other version with the same bytes.
    pub fn twin(&self, version: &Fingerprint) -> Option<&Fingerprint> {
        match &self.state {
            RelocationState::Copied { copy, .. } if self.source == *version => Some(copy),
            RelocationState::Copied { copy, .. } if copy == version => Some(&self.source),
            _ => None,
        }
    }
}

pub(crate) fn get(reader: &dyn Read, mount: MountId, key: &[u8]) -> Result<Option<Relocation>> {
    let row = reader.get(&schema::relocation(mount, key))?;
    row.map(|bytes| schema::decode(&bytes, "relocation"))
        .transpose()
}
