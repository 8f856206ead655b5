//! Finds the place of a path whose directories need not exist.

use super::odd::require_path;
use crate::{
    change::ClientUploads,
    error::{Error, Result},
    mounts::Mounts,
    paths::segments,
    reserved::{require_outside_feed, require_renamed},
    stores::check_key,
    tree::{Namespace, unknown},
};
use bytes::Bytes;
use forebay_meta::Meta;
use forebay_types::{Attr, Code, FileKind, FileRef, Ino, MountId, Name};
use forebay_ufs::UnderStore;
use std::sync::Arc;

/// Where a path is, or would be.
pub(super) struct Spot {
    /// The deepest directory above it that exists.
    pub(super) dir: Ino,
    /// The directories between that one and the name.
    pub(super) missing: Vec<Name>,
    pub(super) name: Name,
    pub(super) present: Option<Attr>,
}

/// The place of a path in the under store of a writable mount.
pub(super) struct Target {
    pub(super) mount: MountId,
    pub(super) key: Bytes,
    pub(super) store: Arc<dyn UnderStore>,
}

impl Spot {
    /// `NotDirectory`: a file is in the way.
    pub(super) async fn of(namespace: &Namespace, path: &[u8]) -> Result<Spot> {
        require_path(path)?;
        let mut names = segments(path)?;
        let root = || Error::new(Code::IsDirectory, "the root is no object");
        let name = names.pop().ok_or_else(root)?;
        let mut dir = Ino::ROOT;
        let mut found = 0;
        for above in &names {
            match namespace.lookup(dir, above).await?.0 {
                Some(attr) if attr.kind == FileKind::Directory => {
                    (dir, found) = (attr.ino, found + 1);
                }
                Some(_) => {
                    return Err(Error::new(
                        Code::NotDirectory,
                        format!("'{above}' is a file"),
                    ));
                }
                None => break,
            }
        }
        let missing = names.split_off(found);
        let mut present = None;
        if missing.is_empty() {
            present = namespace.lookup(dir, &name).await?.0;
        }
        Ok(Spot {
            dir,
            missing,
            name,
            present,
        })
    }

    pub(super) fn target(&self, namespace: &Namespace, mounts: &Mounts) -> Result<Target> {
        let meta = namespace.meta();
        let state = meta.dir_state(self.dir)?.ok_or_else(|| unknown(self.dir))?;
        let mount = writable(meta, mounts, state.mount)?;
        let mut key = state.prefix.to_vec();
        for name in self.missing.iter().chain([&self.name]) {
            key.extend([name.as_bytes(), b"/"].concat());
        }
        require_renamed(meta, Some(mount), &key)?;
        require_outside_feed(meta, Some(mount), &key)?;
        key.pop();
        let store = mounts.store(mount)?;
        if self.present.is_none() {
            check_key(&*store, &key)?;
        }
        let key = key.into();
        Ok(Target { mount, key, store })
    }

    /// Fails if a directory has the name.
    pub(super) fn require_file(&self) -> Result<()> {
        if self
            .present
            .is_some_and(|attr| attr.kind == FileKind::Directory)
        {
            let text = format!("'{}' is a directory", self.name);
            return Err(Error::new(Code::IsDirectory, text));
        }
        Ok(())
    }
}

/// The mount, if gateways can write to it.
pub(super) fn writable(meta: &Meta, mounts: &Mounts, mount: Option<MountId>) -> Result<MountId> {
    if let Some(mount) = mount.filter(|_| mounts.is_writable(mount)) {
        return Ok(mount);
    }
    let row = mount.and_then(|mount| meta.mount(mount));
    Err(if row.is_some_and(|row| row.spec.is_scratch()) {
        Error::new(
            Code::Unsupported,
            "a scratch mount is written only through a mount",
        )
    } else {
        Error::new(
            Code::ReadOnly,
            "the mount is read-only: give it the option write=through",
        )
    })
}

impl Target {
    /// `Unsupported`: the store takes no objects from a gateway.
    pub(super) fn uploads(&self) -> Result<ClientUploads<'_>> {
        ClientUploads::of(&*self.store)
    }

    /// The key with a final `/`.
    pub(super) fn prefix(&self) -> Vec<u8> {
        [&self.key[..], b"/"].concat()
    }
}

/// The file that the tree has under a path, without a look at the under store.
pub(super) fn known_file(meta: &Meta, path: &[u8]) -> Result<Option<FileRef>> {
    require_path(path)?;
    let mut ino = Ino::ROOT;
    for name in segments(path)? {
        let Some(found) = meta.lookup(ino, &name)? else {
            return Ok(None);
        };
        ino = found.ino;
    }
    Ok(meta.file_ref(ino)?)
}
