//! What only a directory on a disk or share has: links, mount points and inodes. Other stores have none of them.

use crate::{
    LocalStore,
    error::Result,
    under_store::{ListPage, UnderStore},
};
use bytes::Bytes;
use forebay_types::Side;
use std::{any::Any, path::PathBuf};

/// A symbolic link in a directory store. Listings follow it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub key: Bytes,
    /// The key of the file or directory that it leads to, if that is in the store.
    pub target: Option<Bytes>,
    /// It is not broken, and leads neither to a special file nor to a directory above itself.
    pub is_listed: bool,
}

/// The device and inode of a directory, and for a file its name there.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Identity(
    pub(crate) u64,
    pub(crate) u64,
    pub(crate) std::ffi::OsString,
);

fn directory(store: &dyn UnderStore) -> Option<&LocalStore> {
    (store as &dyn Any).downcast_ref()
}

/// The directory store that gets what is written to a mount.
fn primary(store: &dyn UnderStore) -> Option<&LocalStore> {
    directory(store.side(Side::Primary).map_or(store, |side| &**side))
}

/// What the listing of their directory would show of some keys, as objects or as directories. `None` for other stores,
/// which gain nothing by finding them together.
pub async fn list_keys(store: &dyn UnderStore, keys: Vec<Vec<u8>>) -> Result<Option<ListPage>> {
    match directory(store) {
        Some(store) => store.list_keys(keys).await.map(Some),
        None => Ok(None),
    }
}

/// The symbolic links at and below a key, which may be empty, and those on the way to it. Of two stores, the primary one
/// answers this and the next three questions.
pub async fn links(store: &dyn UnderStore, key: &[u8]) -> Result<Vec<Link>> {
    match primary(store) {
        Some(store) => store.links(key).await,
        None => Ok(Vec::new()),
    }
}

/// What a file or directory has in common with its other names by symbolic links or bind mounts, also in other stores.
/// `None`: it is missing, or the store has neither.
pub async fn identity(store: &dyn UnderStore, key: &[u8]) -> Result<Option<Identity>> {
    match primary(store) {
        Some(store) => store.identity(key).await,
        None => Ok(None),
    }
}

/// The mounted file system that has a key now, or would get it. `None`: the store cannot be unmounted.
pub async fn file_system_at(store: &dyn UnderStore, key: &[u8]) -> Result<Option<String>> {
    match primary(store) {
        Some(store) => store.file_system_at(key).await,
        None => Ok(None),
    }
}

/// The path of the directory, without links.
pub async fn real_root(store: &dyn UnderStore) -> Result<Option<PathBuf>> {
    match primary(store) {
        Some(store) => store.real_root().await,
        None => Ok(None),
    }
}

/// Removes one of the [`links`], and nothing of what it leads to.
pub async fn remove_link(store: &dyn UnderStore, key: &[u8]) -> Result<()> {
    match primary(store) {
        Some(store) => store.remove_link(key).await,
        None => Ok(()),
    }
}

/// The one or two stores of a mount, as far as they are directories.
fn directories(store: &dyn UnderStore) -> Vec<Option<&LocalStore>> {
    let sides = Side::BOTH.iter().filter_map(|side| store.side(*side));
    let sides: Vec<_> = sides.map(|side| directory(&**side)).collect();
    if sides.is_empty() {
        return vec![directory(store)];
    }
    sides
}

/// Identifies the file system of the root, with a line for each store. The caller stores it with the mount, so that data
/// is not taken for deleted while another file system is in its place. `None`: no store needs it, or has contained data yet.
pub fn file_system(store: &dyn UnderStore) -> Option<String> {
    let ids = directories(store).into_iter();
    let ids: Vec<_> = ids.map(|store| store?.file_system()).collect();
    let lines: Vec<_> = ids.iter().map(|id| id.as_deref().unwrap_or("")).collect();
    ids.iter().any(Option::is_some).then(|| lines.join("\n"))
}

/// Gives a store what [`file_system`] has returned for its mount in an earlier process.
pub fn expect_file_system(store: &dyn UnderStore, ids: &str) {
    for (store, id) in directories(store).into_iter().zip(ids.split('\n')) {
        if let Some(store) = store.filter(|_| !id.is_empty()) {
            store.expect_file_system(id);
        }
    }
}
