//! Extended attributes. The masters keep user-defined attributes; two built-in ones describe the mount.

use super::{Failure, Fs, Result, request::RequestId};
use crate::inodes::Backing;
use forebay_types::{Code, Ino, Op, XattrChange, XattrError, Xattrs};

/// The extended attribute of every inode that names the masters, so that a program finds the cluster
/// through a mount. It is not listed, so copies do not get it.
pub const MASTER_XATTR: &str = "user.forebay.master";
/// The same for the directory of the cluster's tree that the mount shows.
pub const ROOT_XATTR: &str = "user.forebay.root";

fn missing() -> Failure {
    Failure::new(Failure::NO_DATA, XattrError::Missing.to_string())
}

impl<B: Backing> Fs<B> {
    /// The value of an extended attribute.
    pub async fn getxattr(&self, ino: Ino, name: &[u8]) -> Result<Vec<u8>> {
        if name == MASTER_XATTR.as_bytes() {
            return Ok(self.namespace().masters().to_string().into());
        }
        if name == ROOT_XATTR.as_bytes() {
            return Ok(self.root.to_string().into());
        }
        // The kernel asks for `security.capability` before each buffered write.
        if !Xattrs::allows(name) {
            return Err(missing());
        }
        let xattrs = self.xattrs(ino).await?;
        xattrs.get(name).map(Vec::from).ok_or_else(missing)
    }

    /// The names of all extended attributes, each followed by a NUL.
    pub async fn listxattr(&self, ino: Ino) -> Result<Vec<u8>> {
        let xattrs = self.xattrs(ino).await?;
        let names = xattrs.iter().flat_map(|(name, _)| name.iter().chain(&[0]));
        Ok(names.copied().collect())
    }

    async fn xattrs(&self, ino: Ino) -> Result<Xattrs> {
        if let Some(draft) = self.drafts.get(ino) {
            return Ok(draft.xattrs());
        }
        let attr = self.vfs.attr(self.cluster_ino(ino).await?).await?;
        Ok(self.namespace().xattrs(&attr.value).await?)
    }

    /// Sets or removes an extended attribute.
    pub async fn setxattr(
        &self,
        ino: Ino,
        mut change: XattrChange,
        request: RequestId,
    ) -> Result<()> {
        let checked = change.check();
        checked.map_err(|error| Failure::of(error.code(), error.to_string()))?;
        // The first attempt may have created or removed it.
        if request.is_repeated()
            && self.xattrs(ino).await?.get(&change.name) == change.value.as_deref()
        {
            change.must_exist = None;
        }
        let must_exist = change.must_exist == Some(true);
        let changed = if let Some(draft) = self.drafts.get(ino) {
            let changed = self.vfs.set_xattr(&draft, change).await;
            self.record(ino).await;
            changed
        } else {
            let ino = self.cluster_ino(ino).await?;
            let set = self.change_attributes(ino, Op::SetXattr { ino, change });
            set.await.map(drop)
        };
        match changed {
            Err(error) if must_exist && error.code == Code::NotFound => Err(missing()),
            changed => Ok(changed?),
        }
    }
}
