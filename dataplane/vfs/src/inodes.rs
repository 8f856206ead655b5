//! Calls on an inode that the caller has found earlier, and that may have vanished since.

use crate::{
    namespace::{Leased, Listing, Writer},
    vfs::Vfs,
};
use forebay_client::{Error, Result};
use forebay_types::{Attr, Code, FileKind, Ino, Name, Op, Xattrs};
use std::sync::Arc;

impl Vfs {
    /// A name in a directory; `Stale` if the masters have lost that with their state.
    pub async fn lookup(&self, parent: Ino, name: &Name) -> Result<Leased<Option<Attr>>> {
        let found = self.namespace().lookup(parent, name).await;
        found.map_err(|error| self.unless_lost(parent, error))
    }

    /// A name in a directory, as [`Namespace::lookup_strictly`](crate::Namespace::lookup_strictly) gives it.
    pub(crate) async fn lookup_strictly(
        &self,
        parent: Ino,
        name: &Name,
    ) -> Result<Leased<Option<Attr>>> {
        let found = self.namespace().lookup_strictly(parent, name).await;
        found.map_err(|error| self.unless_lost(parent, error))
    }

    fn unless_lost(&self, dir: Ino, error: Error) -> Error {
        if self.namespace().may_be_lost(dir) {
            self.vanished(dir, error)
        } else {
            error
        }
    }

    /// The attributes of an inode; `Stale` if the masters do not know it any more.
    pub async fn attr(&self, ino: Ino) -> Result<Leased<Attr>> {
        let attr = self.namespace().attr(ino).await;
        attr.map_err(|error| self.vanished(ino, error))
    }

    /// A directory, whole; `Stale` if the masters do not know it any more.
    pub async fn read_dir(&self, ino: Ino) -> Result<Leased<Arc<Listing>>> {
        let listing = self.namespace().read_dir(ino).await;
        listing.map_err(|error| self.vanished(ino, error))
    }

    /// What a relative path below a directory leads to. Ready at the first poll when cached.
    pub async fn find(&self, dir: Ino, path: &[u8]) -> Result<Option<Attr>> {
        let mut found: Option<Attr> = None;
        let names = path.split(|byte| *byte == b'/');
        for name in names.filter(|name| !matches!(*name, b"" | b".")) {
            let is_directory = found.is_none_or(|attr| attr.kind == FileKind::Directory);
            let (Ok(name), true) = (Name::new(name.to_vec()), is_directory) else {
                return Ok(None);
            };
            let parent = found.map_or(dir, |attr| attr.ino);
            // No volume has this number.
            let own = Writer::Here(0);
            self.namespace().follow_writers(own, || Some(parent)).await;
            found = self.lookup(parent, &name).await?.value;
            if found.is_none() {
                return Ok(None);
            }
        }
        match found {
            None => Ok(Some(self.attr(dir).await?.value)),
            found => Ok(found),
        }
    }

    /// Has the masters change an inode; `Stale` if they do not know it any more.
    pub(crate) async fn change(&self, ino: Ino, op: Op) -> Result<Option<Attr>> {
        let may_miss_attribute =
            matches!(&op, Op::SetXattr { change, .. } if change.must_exist == Some(true));
        match self.namespace().apply(op).await {
            Err(error)
                if may_miss_attribute && self.namespace().resolve_inode(ino).await.is_ok() =>
            {
                Err(error)
            }
            changed => changed.map_err(|error| self.vanished(ino, error)),
        }
    }

    /// The extended attributes of an inode; `Stale` if the masters do not know it any more.
    pub(crate) async fn xattrs(&self, of: &Attr) -> Result<Xattrs> {
        let xattrs = self.namespace().xattrs(of).await;
        xattrs.map_err(|error| self.vanished(of.ino, error))
    }

    /// An inode that the caller still knows and the master does not. `Stale` makes the caller look the path up again
    /// (a kernel does so by itself), where `NotFound` would deny a path that may exist.
    pub(crate) fn vanished(&self, ino: Ino, error: Error) -> Error {
        match error.code {
            Code::NotFound | Code::Stale => {
                self.namespace().distrust(ino);
                Error::new(Code::Stale, error.message)
            }
            _ => error,
        }
    }
}
