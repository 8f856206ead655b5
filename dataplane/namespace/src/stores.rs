//! Questions about what a store would take, for modules that must not change one.

use crate::error::Result;
use forebay_types::{KeyForm, escape::MARK};
use forebay_ufs::{Description, UnderStore, writer_for_gateway, writer_of};

/// Fails for a key that the store would refuse or rewrite.
pub(crate) fn check_key(store: &dyn UnderStore, key: &[u8]) -> Result<()> {
    Ok(writer_of(store)?.check_key(key)?)
}

/// As [`check_key`] for the copy of an object. That may be a file beside a directory of its name, unless its name is empty.
pub(crate) fn check_copied_key(store: &dyn UnderStore, key: &[u8]) -> Result<()> {
    match str::from_utf8(key).map(|text| text.replace(MARK, "")) {
        Ok(plain) if KeyForm::of(plain.as_bytes()) == KeyForm::Path && !plain.ends_with('/') => {
            check_key(store, plain.as_bytes())
        }
        _ => check_key(store, key),
    }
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
/// Whether the store of a gateway keeps the tags of objects.
pub(crate) fn has_tags(store: &dyn UnderStore) -> Result<bool> {
    Ok(writer_for_gateway(store)?.capabilities().has_tags)
}

/// Whether a key of that store is known to lead to this object, which may be that of another mount.
pub(crate) fn leads_to(store: &dyn UnderStore, key: &[u8], object: &Description) -> Result<bool> {
    let keys = writer_for_gateway(store)?.relation(object).keys;
    Ok(keys.iter().any(|own| own == key))
}
