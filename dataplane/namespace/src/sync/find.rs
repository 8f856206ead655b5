//! Looks for a single name in an under store.

use super::naming::file;
use crate::error::Result;
use forebay_meta::UfsKind;
use forebay_types::Code;
use forebay_ufs::{Object, UnderStore};

/// What a listing would show under `key`, found with two requests at a time: for the object, and for the first key below.
pub(super) async fn find(store: &dyn UnderStore, key: &[u8]) -> Result<Option<UfsKind>> {
    let object = async {
        match store.stat(key).await {
            Err(error) if error.code == Code::NotFound => Ok(None),
            found => found.map(Some),
        }
    };
    find_beside(store, key, object).await
}

/// What `find` returns, for a key that a listing has lacked. That it is still missing needs no further proof.
pub(super) async fn find_new(store: &dyn UnderStore, key: &[u8]) -> Result<Option<UfsKind>> {
    find_beside(store, key, store.head(key)).await
}

async fn find_beside(
    store: &dyn UnderStore,
    key: &[u8],
    object: impl Future<Output = forebay_ufs::Result<Option<Object>>>,
) -> Result<Option<UfsKind>> {
    let prefix = [key, b"/"].concat();
    let (object, directory) = futures::join!(object, store.has_directory(&prefix));
    if directory? {
        return directory_at(store, &prefix).await.map(Some);
    }
    Ok(object?.map(file))
}

/// What a listing would show of a directory that exists.
pub(super) async fn directory_at(store: &dyn UnderStore, prefix: &[u8]) -> Result<UfsKind> {
    let access = store.directory_access(prefix).await?;
    Ok(UfsKind::Directory {
        mtime_ns: 0,
        access,
    })
}
