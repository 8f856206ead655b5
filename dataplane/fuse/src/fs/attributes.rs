//! Changes attributes. The masters keep user-defined extended attributes; the built-in ones are not stored.

use super::{
    failure::{Failure, Result},
    file_system::Fs,
    open_drafts::id,
    request::RequestId,
};
use crate::inodes::Backing;
use forebay_types::{
    Attr, Code, FileKind, Ino, SetAttr, XattrChange, XattrError, Xattrs, page::EXTENT_SIZE,
    policy::READERS,
};
use forebay_vfs::Target;

/// The extended attribute of every inode that names the masters, so that a program finds the cluster
/// through a mount. It is not listed, so copies do not get it.
pub const MASTER_XATTR: &str = "user.forebay.master";
/// The extended attribute that names the directory of the cluster's tree that the mount shows.
pub const ROOT_XATTR: &str = "user.forebay.root";

/// Reading this one waits until the mount shows everything that was committed before.
pub const CURRENT_XATTR: &str = "user.forebay.current";

/// Where the tasks that read a file should run: a line with the bytes of an extent, one with the index of the host of each
/// extent, and for each host one with its node and the addresses of its pods that use the volume.
const HOSTS_XATTR: &str = "user.forebay.hosts";
/// Setting it removes files of a directory: see [`Fs::unlink_all`].
const UNLINK_XATTR: &str = "user.forebay.unlink";

const SET_UID: u16 = 0o4000;
const SET_GID: u16 = 0o2000;
const GROUP_EXECUTES: u16 = 0o010;

/// A mode without the set-user-ID and set-group-ID bits, if that is another one.
///
/// A file loses them when it gets another owner, or an unprivileged program truncates it or writes to it. The kernel leaves
/// this to the file system (`FUSE_HANDLE_KILLPRIV_V2`). Otherwise it would ask for `security.capability` before every write.
fn without_set_ids(mode: u16) -> Option<u16> {
    let bits = if mode & GROUP_EXECUTES == 0 {
        SET_UID
    } else {
        SET_UID | SET_GID
    };
    (mode & bits != 0).then_some(mode & !bits)
}

fn missing() -> Failure {
    Failure::new(Failure::NO_DATA, XattrError::Missing.to_string())
}

impl<B: Backing> Fs<B> {
    /// Changes attributes other than the size.
    pub async fn setattr(&self, node: Ino, set: SetAttr) -> Result<Attr> {
        let set = |target| self.volume().set_attr(target, set);
        let attr = self.with_target(node, set).await?;
        Ok(Attr { ino: node, ..attr })
    }

    /// The mode of a file without the set-ID bits, if it has any.
    pub(crate) async fn mode_without_set_ids(&self, node: Ino) -> Result<Option<u16>> {
        let attr = self.getattr(node).await?.value;
        Ok(without_set_ids(attr.mode).filter(|_| attr.kind == FileKind::File))
    }

    /// Clears them in a file that is written.
    pub(crate) async fn clear_set_ids(&self, node: Ino) -> Result<()> {
        if let mode @ Some(_) = self.volume().draft_mode(id(node)).and_then(without_set_ids) {
            let set = SetAttr {
                mode,
                ..SetAttr::default()
            };
            self.volume().set_attr(Target::Draft(id(node)), set).await?;
        }
        Ok(())
    }

    /// The value of an extended attribute.
    pub async fn getxattr(&self, ino: Ino, name: &[u8]) -> Result<Vec<u8>> {
        if name == MASTER_XATTR.as_bytes() {
            return Ok(self.namespace().masters().to_string().into());
        }
        if name == ROOT_XATTR.as_bytes() {
            return Ok(self.root.to_string().into());
        }
        if name == CURRENT_XATTR.as_bytes() {
            self.namespace().catch_up().await?;
            return Ok(b"1".into());
        }
        if name == HOSTS_XATTR.as_bytes() {
            return self.hosts(ino).await;
        }
        // The kernel asks for `security.capability` before each buffered write.
        if !Xattrs::allows(name) {
            return Err(missing());
        }
        let xattrs = self.xattrs(ino).await?;
        xattrs.get(name).map(Vec::from).ok_or_else(missing)
    }

    async fn hosts(&self, node: Ino) -> Result<Vec<u8>> {
        let (Some(volume), Target::Inode(ino)) = (&self.volume_id, self.target(node).await?) else {
            return Err(missing());
        };
        let answer = self.vfs.hosts(ino, volume.trim_suffix(READERS)).await;
        if answer.extents.is_empty() {
            return Err(missing());
        }
        let extents: Vec<_> = answer.extents.iter().map(u32::to_string).collect();
        let hosts = answer
            .hosts
            .into_iter()
            .map(|host| [vec![host.node], host.addresses].concat());
        let lines = [vec![EXTENT_SIZE.to_string()], extents]
            .into_iter()
            .chain(hosts);
        Ok(lines
            .flat_map(|words| (words.join(" ") + "\n").into_bytes())
            .collect())
    }

    /// The names of all extended attributes, each followed by a NUL.
    pub async fn listxattr(&self, ino: Ino) -> Result<Vec<u8>> {
        let xattrs = self.xattrs(ino).await?;
        let names = xattrs.iter().flat_map(|(name, _)| name.iter().chain(&[0]));
        Ok(names.copied().collect())
    }

    async fn xattrs(&self, ino: Ino) -> Result<Xattrs> {
        let read = |target| self.volume().xattrs(target);
        self.with_target(ino, read).await
    }

    /// Sets or removes an extended attribute.
    pub async fn setxattr(
        &self,
        ino: Ino,
        mut change: XattrChange,
        request: RequestId,
    ) -> Result<()> {
        if let Some(names) = change
            .value
            .as_ref()
            .filter(|_| change.name == UNLINK_XATTR.as_bytes())
        {
            return Box::pin(self.unlink_all(ino, names)).await;
        }
        let checked = change.check();
        checked.map_err(|error| Failure::of(error.code(), error.to_string()))?;
        // The first attempt may have created or removed it.
        if request.is_repeated()
            && self.xattrs(ino).await?.get(&change.name) == change.value.as_deref()
        {
            change.must_exist = None;
        }
        let must_exist = change.must_exist == Some(true);
        let set = |target| self.volume().set_xattr(target, change.clone());
        match self.with_target(ino, set).await {
            Err(failure) if must_exist && failure.errno == Code::NotFound.errno() => Err(missing()),
            changed => changed,
        }
    }
}
