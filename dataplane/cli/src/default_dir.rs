//! The data directory of `forebay local` unless the user names one.

use crate::failure::Failure;
use forebay_service::data_dir::DataDir;
use forebay_types::MountSpec;
use siphasher::sip::SipHasher13;
use std::{
    collections::BTreeSet,
    env, fs,
    hash::Hasher as _,
    os::unix::ffi::OsStrExt,
    path::{Component, Path, PathBuf},
};
use xxhash_rust::xxh3::xxh3_64;

/// Where the default directories are in `XDG_CACHE_HOME` and `XDG_STATE_HOME`.
pub(crate) const BELOW_HOME: &str = "forebay/local";

/// Depends on the mount point, so that two mounts do not share a directory.
pub(crate) fn of(mount_point: &Path) -> Result<PathBuf, Failure> {
    existing(|root| below(root, mount_point))
}

/// The default directory if there is no mount point. It depends on the under stores and their paths.
pub(crate) fn of_mounts(mounts: &[MountSpec]) -> Result<PathBuf, Failure> {
    let stores = mounts
        .iter()
        .map(|mount| format!("{}={}\0", mount.path, mount.uri));
    let stores: String = stores.collect::<BTreeSet<_>>().into_iter().collect();
    existing(|root| root.join(name(Path::new(&stores))))
}

/// The directory below the root for writable mounts if it exists, and otherwise that below the root for caches.
fn existing(below: impl Fn(&Path) -> PathBuf) -> Result<PathBuf, Failure> {
    let [cache, state] = roots()?.map(|root| below(&root));
    Ok(if state.exists() { state } else { cache })
}

/// The place of a default directory that may get the only copy of a file. An existing one moves there, unless it is in
/// use or on another file system.
pub(crate) fn for_writing(dir: PathBuf) -> Result<PathBuf, Failure> {
    let [_, root] = roots()?;
    let safe = root.join(dir.file_name().expect("it is below a root"));
    if dir == safe || !dir.exists() {
        return Ok(safe);
    }
    if DataDir::is_in_use(&dir) {
        return Ok(dir);
    }
    match fs::create_dir_all(&root).and_then(|()| fs::rename(&dir, &safe)) {
        Ok(()) => Ok(safe),
        Err(error) => {
            tracing::warn!(%error, dir = %dir.display(), "cannot move the data directory to {}: do not delete it while it has dirty or scratch files", root.display());
            Ok(dir)
        }
    }
}

/// The parents of the default directories: for caches, and for writable mounts, because people empty `~/.cache`.
pub(crate) fn roots() -> Result<[PathBuf; 2], Failure> {
    let cache = cache_root()?;
    let home = env::var_os("HOME").map(PathBuf::from);
    let usual = home.filter(|home| cache.starts_with(home.join(".cache")));
    let state = env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    let state = state.or_else(|| Some(usual?.join(".local/state")));
    let state = state.map_or_else(|| cache.clone(), |state| state.join(BELOW_HOME));
    Ok([cache, state])
}

/// The parent of the default directories of read-only mounts.
pub(crate) fn cache_root() -> Result<PathBuf, Failure> {
    let cache = env::var_os("XDG_CACHE_HOME")
        .map(PathBuf::from)
        .or_else(|| env::var_os("HOME").map(|home| Path::new(&home).join(".cache")))
        .ok_or_else(|| Failure::usage("neither XDG_CACHE_HOME nor HOME is set: use --data-dir"))?;
    Ok(cache.join(BELOW_HOME))
}

/// A directory of version 0.1 is used where it is, unless a later version has made its own, which may hold dirty files.
fn below(root: &Path, mount_point: &Path) -> PathBuf {
    let dir = root.join(name(mount_point));
    let legacy = root.join(legacy_name(mount_point));
    match (dir.exists(), legacy.exists()) {
        (false, true) => legacy,
        (true, true) => {
            tracing::info!(dir = %legacy.display(), "version 0.1 left another data directory: open it with --data-dir, or delete it");
            dir
        }
        (_, false) => dir,
    }
}

/// Must not change between versions, or an upgrade loses the cache.
pub(crate) fn name(mount_point: &Path) -> String {
    format!("{:016x}", xxh3_64(mount_point.as_os_str().as_bytes()))
}

/// The name of such a directory: the hash of a `Path` as Rust 1.95 computes it.
fn legacy_name(mount_point: &Path) -> String {
    let mut hasher = SipHasher13::new();
    let mut lengths = 0_u64;
    for name in mount_point
        .components()
        .filter(|it| *it != Component::RootDir)
    {
        let name = name.as_os_str().as_bytes();
        hasher.write(name);
        lengths = lengths.wrapping_add(name.len() as u64).rotate_right(2);
    }
    hasher.write(&lengths.to_le_bytes());
    format!("{:016x}", hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_of_each_release_is_found() {
        // As released programs have named them.
        let mount_point = Path::new("/tmp/data");
        let first = "f86ec877dea1d804";
        let second = "6b76b721f7d14fa6";
        assert_eq!(
            legacy_name(Path::new("/home/me/./a//bc/")),
            "06ae6c8d0c374fef"
        );
        assert_eq!(legacy_name(Path::new("/a/../b")), "2eac7dba4791980a");
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        assert_eq!(below(root, mount_point), root.join(second));
        fs::create_dir(root.join(first)).unwrap();
        assert_eq!(below(root, mount_point), root.join(first));
        fs::create_dir(root.join(second)).unwrap();
        assert_eq!(below(root, mount_point), root.join(second));
    }
}
