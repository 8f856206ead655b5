//! Removes files by their paths, and the directories that end with them.

use super::{change::KeyChanges, marker::has_marker, odd::is_odd, position::in_tree, spot::Target};
use crate::{
    change::{Claim, Intent, Remove, removal_of_directory},
    error::{Error, Result},
};
use forebay_types::{Attr, Code, FileKind, Ino, Name, policy::is_within};

/// A directory with up to so many names is listed when its marker is deleted, because the store may have none of them.
const COMPARED: usize = 100;

impl KeyChanges {
    /// Removes a file, or with a final `/` the [marker](super::marker) of a directory. Directories below `top` end when they
    /// have neither a marker nor entries.
    pub async fn remove(&self, path: &[u8], top: &[u8]) -> Result<()> {
        if is_odd(path) {
            return self.remove_odd(path).await;
        }
        let path = &*in_tree(self.namespace.meta(), path)?;
        let is_meant = |attr: Attr| (attr.kind == FileKind::Directory) == path.ends_with(b"/");
        let mut found = self.find(path).await;
        if found.as_ref().map_or_else(
            |error| error.code == Code::NotDirectory,
            |(spot, _)| !spot.present.is_some_and(is_meant),
        ) {
            self.refresh(path).await?;
            found = self.find(path).await;
        }
        let (spot, target) = match found {
            Err(error) if error.code == Code::NotDirectory => return Ok(()),
            found => found?,
        };
        let removed = async {
            let emptied = match (spot.present, path.ends_with(b"/")) {
                (Some(file), false) if file.kind == FileKind::File => {
                    self.keep_top(spot.dir, spot.name.clone(), top).await?;
                    let name = Remove::Name((spot.dir, &spot.name));
                    self.through.submit(Intent::Remove(name)).await?;
                    spot.dir
                }
                (Some(dir), true) if dir.kind == FileKind::Directory => {
                    if has_marker(self.namespace.meta(), &dir)? {
                        self.set_marker(dir.ino, false).await?;
                    }
                    let is_shorter = |names| self.namespace.meta().is_shorter(dir.ino, names);
                    if !is_shorter(0)? && is_shorter(COMPARED)? {
                        self.namespace.sync().compare_directory(dir.ino).await?;
                    }
                    if is_shorter(0)? {
                        self.keep_top(spot.dir, spot.name, top).await?;
                    }
                    dir.ino
                }
                _ => return Ok(()),
            };
            let named = spot.present.map(|attr| attr.ino);
            self.prune(emptied, top, named, &target).await
        };
        match removed.await {
            // Another request has removed a directory above, or added to one that was to end.
            Err(error) if matches!(error.code, Code::NotFound | Code::NotEmpty) => Ok(()),
            removed => removed,
        }
    }

    /// The place of a directory that ends with its last name: it is below `top`, no mount point, and has no marker. A
    /// private one ends only if the request has `named` it, because the next object would bring it back with the default mode.
    fn prunable(&self, dir: Ino, top: &[u8], named: Option<Ino>) -> Result<Option<(Ino, Name)>> {
        let meta = self.namespace.meta();
        let (Some(attr), Some(path), Some(state)) =
            (meta.attr(dir)?, meta.path(dir)?, meta.dir_state(dir)?)
        else {
            return Err(Error::new(Code::NotFound, "the directory was removed"));
        };
        let stays = is_within(top, &path) || state.prefix.is_empty() || has_marker(meta, &attr)?;
        let default = state.mount.map(|it| self.access(it, FileKind::Directory));
        let is_private = default.is_some_and(|default| default.mode & !attr.mode & 0o055 != 0);
        let stays = stays || (is_private && named != Some(dir));
        Ok(meta.parent(dir)?.filter(|_| !stays))
    }

    /// Keeps the nearest directory that stays in the under store, before the last object below it is deleted.
    async fn keep_top(&self, mut dir: Ino, mut name: Name, top: &[u8]) -> Result<()> {
        while self.namespace.meta().is_only_name(dir, &name)? {
            let Some(above) = self
                .prunable(dir, top, None)?
                .filter(|_| !self.through.leases.is_held(dir))
            else {
                return self.mark(dir).await;
            };
            (dir, name) = above;
        }
        Ok(())
    }

    /// Gives a directory a marker in the under store, unless another request has just removed it.
    async fn mark(&self, dir: Ino) -> Result<()> {
        self.through.submit(Intent::KeepDir(dir)).await.map(drop)
    }

    /// Removes an empty directory, and those above it that become empty.
    async fn prune(
        &self,
        mut dir: Ino,
        top: &[u8],
        named: Option<Ino>,
        target: &Target,
    ) -> Result<()> {
        let meta = self.namespace.meta();
        while meta.is_shorter(dir, 0)? {
            let Some((parent, name)) = self.prunable(dir, top, named)? else {
                // Several requests may have removed its last names at the same time.
                return self.mark(dir).await;
            };
            let place = (parent, &name);
            let held = match self
                .through
                .hold(Claim::of(removal_of_directory(place)))
                .await
            {
                // A node writes there.
                Err(error) if matches!(error.code, Code::NotEmpty | Code::Unconfirmed) => break,
                held => held?,
            };
            let prefix = self.through.directory(dir)?.prefix;
            self.namespace.sync().compare_directory(dir).await?;
            // The comparison may have removed it, too.
            if meta.parent(dir)?.is_some() {
                if !meta.is_shorter(dir, 0)? || self.prunable(dir, top, named)?.is_none() {
                    break;
                }
                let removal = Intent::RemoveDir {
                    place,
                    prefix: &prefix,
                    mount: target.mount,
                };
                held.submit(removal).await?;
            }
            dir = parent;
        }
        Ok(())
    }
}
