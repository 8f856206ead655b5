//! Questions about what a store would take, for modules that must not change one.

use crate::error::Result;
use forebay_ufs::{Description, UnderStore, writer_of};

/// Fails for a key that the store would refuse or rewrite.
pub(crate) fn check_key(store: &dyn UnderStore, key: &[u8]) -> Result<()> {
    Ok(writer_of(store)?.check_key(key)?)
}

/// The properties that a copy in this store would lack.
pub(crate) fn drops(store: &dyn UnderStore, original: &Description) -> Result<Vec<&'static str>> {
    Ok(writer_of(store)?.relation(original).drops)
}

pub(crate) async fn enforces_conditions(store: &dyn UnderStore) -> Result<bool> {
    Ok(writer_of(store)?.enforces_conditions().await?)
}

/// Most bytes of a file.
pub fn max_file_size(store: &dyn UnderStore) -> Option<u64> {
    Some(store.writer()?.capabilities().limits.size)
}
