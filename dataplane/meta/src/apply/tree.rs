//! Adds inodes to the tree and removes them.
//!
//! A directory is removed at once: its edge is deleted, an orphan remains, and reaping deletes what is below in
//! bounded steps. A directory that leads to a mount point is never removed together with the mount, but
//! replaced by a new one ([`Txn::replant`]).

use super::{
    pin, scratch,
    txn::{Fault, Txn, refused},
};
use crate::{
    error::Result,
    table::{
        edge::{Edge, Origin},
        extension::Extension,
        inode::{InodeRow, Owner, Place},
        schema,
    },
};
use forebay_types::{Code, FileKind, Ino, Name};
use std::sync::Arc;

impl Txn<'_> {
    /// Whether the inode is in the tree.
    pub(crate) fn is_attached(&self, ino: Ino) -> Result<bool> {
        let mut at = ino;
        loop {
            let Some(row) = self.inode(at)? else {
                return Ok(false);
            };
            match &row.place {
                None => return Ok(at == self.state.counters.root),
                Some(place) if place.gone => return Ok(false),
                Some(place) => at = place.parent,
            }
        }
    }

    /// A directory in the tree that belongs to an under store.
    pub(crate) fn filled_directory(&self, dir: Ino) -> Result<(Arc<InodeRow>, Owner), Fault> {
        let outer = self.state.counters.outer(dir);
        let Some(row) = self.inode(dir)? else {
            return refused(Code::NotFound, format!("inode {outer} does not exist"));
        };
        let Some(directory) = row.as_directory() else {
            return refused(
                Code::NotDirectory,
                format!("inode {outer} is not a directory"),
            );
        };
        if !self.is_attached(dir)? {
            return refused(
                Code::NotFound,
                format!("directory {outer} is no longer in the tree"),
            );
        }
        let Some(owner) = directory.owner.clone() else {
            let reason = format!("directory {outer} belongs to no mount");
            return refused(Code::InvalidArgument, reason);
        };
        if owner.is_scratch() {
            let reason = format!("directory {outer} belongs to a scratch mount");
            return refused(Code::InvalidArgument, reason);
        }
        Ok((row, owner))
    }

    pub(crate) fn add_directory(
        &mut self,
        dir: Ino,
        name: &Name,
        owner: Option<Owner>,
        origin: Origin,
    ) -> Ino {
        let ino = self.state.counters.new_ino();
        let place = Place {
            parent: dir,
            name: name.clone(),
            gone: false,
        };
        self.add_inode(ino, InodeRow::directory(Some(place), self.now_ns(), owner));
        self.put_edge(
            dir,
            name,
            Edge {
                ino,
                kind: FileKind::Directory,
                origin,
            },
        );
        ino
    }

    /// Removes a name. Its inode becomes an orphan with everything below.
    pub(crate) fn detach(&mut self, dir: Ino, name: &Name, edge: Edge) -> Result<()> {
        self.delete_edge(dir, name);
        self.orphan(edge.ino)
    }

    /// The edge of the inode must be deleted already.
    pub(crate) fn orphan(&mut self, ino: Ino) -> Result<()> {
        let old = self.known_inode(ino)?;
        scratch::removed(self, ino, &old);
        let mut row = InodeRow::clone(&*old);
        if let Some(place) = &mut row.place {
            place.gone = true;
            self.replace_inode(ino, &old, row);
        }
        self.batch
            .put(schema::orphan(self.now_ns(), ino), Vec::new());
        Ok(())
    }

    /// Creates an empty directory to replace `old`, and moves the mount points below `old` into it, with new
    /// directories on their paths. Pins move, too. The caller sets the edge of the new directory and orphans
    /// `old`.
    pub(crate) fn replant(
        &mut self,
        old: Ino,
        place: Option<Place>,
        owner: Option<&Owner>,
    ) -> Result<Ino> {
        let new = self.state.counters.new_ino();
        self.add_inode(
            new,
            InodeRow::directory(place, self.now_ns(), owner.cloned()),
        );
        pin::carry_over(self, old, new)?;
        for child in self.state.mounts.on_the_way(old) {
            let mut row = InodeRow::clone(&*self.known_inode(child)?);
            let Some(place) = &mut row.place else {
                continue;
            };
            let name = place.name.clone();
            place.parent = new;
            let kind = FileKind::Directory;
            if self.state.mounts.is_mount_point(child) {
                self.put_inode(child, row);
                self.delete_edge(old, &name);
                self.put_edge(
                    new,
                    &name,
                    Edge {
                        ino: child,
                        kind,
                        origin: Origin::Mount,
                    },
                );
            } else {
                let owner = owner.map(|owner| owner.child(&name));
                let ino = self.replant(child, row.place, owner.as_ref())?;
                self.put_edge(
                    new,
                    &name,
                    Edge {
                        ino,
                        kind,
                        origin: Origin::Made,
                    },
                );
            }
        }
        Ok(new)
    }

    /// Counts a name of this kind that a directory gains (1) or loses (-1), if it counts its subdirectories.
    pub(crate) fn count_name(&mut self, dir: Ino, kind: FileKind, change: i32) -> Result<()> {
        if kind != FileKind::Directory {
            return Ok(());
        }
        let row = self.known_inode(dir)?;
        let extension = row.extension.as_ref();
        if let Some(count) = extension.and_then(|extension| extension.subdirectories) {
            let row = InodeRow::clone(&row).with_extension(|extension| {
                extension.subdirectories = Some(count.saturating_add_signed(change));
            });
            self.put_inode(dir, row);
            self.invalidate_inode(dir);
        }
        Ok(())
    }

    /// Updates the time of a directory whose names have changed, and invalidates it.
    pub(crate) fn touch(&mut self, dir: Ino) -> Result<()> {
        let row = self.known_inode(dir)?;
        let has_ctime = |extension: &Extension| extension.details.ctime_ns.is_some();
        if row.mtime.0 != self.now_ns() || row.extension.as_deref().is_some_and(has_ctime) {
            self.put_inode(dir, row.modified_at(self.now_ns()));
        }
        self.invalidate_inode(dir);
        Ok(())
    }
}
