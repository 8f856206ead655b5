//! Looks for a single name in an under store.

use crate::error::Result;
use forebay_meta::UfsKind;
use forebay_types::Code;
use forebay_ufs::UnderStore;

/// What a listing would show under `key`, found with two requests: for the object, and for the first key below.
pub(super) async fn find(store: &dyn UnderStore, key: &[u8]) -> Result<Option<UfsKind>> {
    let prefix = [key, b"/"].concat();
    let (object, directory) = futures::join!(store.stat(key), store.has_directory(&prefix));
    if directory? {
        return Ok(Some(UfsKind::Directory { mtime_ns: 0 }));
    }
    match object {
        Ok(object) => Ok(Some(UfsKind::File {
            fingerprint: object.fingerprint,
            mtime_ns: object.mtime_ns,
        })),
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}
