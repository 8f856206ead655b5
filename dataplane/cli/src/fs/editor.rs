//! What the subcommands share that change the tree.

use crate::{
    cluster::{join, shown},
    failure::Failure,
};
use bytes::Bytes;
use forebay_client::{Master, Session, TopologyCache};
use forebay_types::{Access, Attr, FileKind, Name, Op};
use forebay_vfs::Namespace;
use std::{ffi::OsStr, fmt::Display, os::unix::ffi::OsStrExt, path::Path};

pub(super) struct Editor {
    pub(super) master: Master,
    pub(super) namespace: Namespace,
}

/// A name in an existing directory.
pub(super) struct Entry {
    /// Absolute and normalized.
    pub(super) path: Bytes,
    pub(super) parent: Attr,
    pub(super) name: Name,
    /// What has the name now.
    pub(super) found: Option<Attr>,
}

impl Entry {
    pub(super) fn failure(&self, reason: impl Display) -> Failure {
        Failure::run(format!("{}: {reason}", shown(&self.path)))
    }

    pub(super) fn existing(&self) -> Result<Attr, Failure> {
        self.found
            .ok_or_else(|| self.failure("no such file or directory"))
    }

    pub(super) fn is_directory(&self) -> bool {
        self.found
            .is_some_and(|attr| attr.kind == FileKind::Directory)
    }

    /// Permissions and owner of what has the name, else those of its directory within `mask`: the user of this command
    /// means nothing on other nodes.
    pub(super) fn access(&self, mask: u16) -> Access {
        let Attr { mode, uid, gid, .. } = self.found.unwrap_or(Attr {
            mode: self.parent.mode & mask,
            ..self.parent
        });
        Access { mode, uid, gid }
    }
}

impl Editor {
    pub(super) async fn of(master: Master) -> Result<Editor, Failure> {
        let session = Session::open(&master, "forebay fs").await?;
        Ok(Editor {
            namespace: Namespace::uncached(master.clone()).with_session(session),
            master,
        })
    }

    pub(super) async fn entry(&self, path: &Path) -> Result<Entry, Failure> {
        let invalid = |why: &dyn Display| {
            Failure::usage(format!(
                "invalid path '{}': {why}",
                shown(path.as_os_str().as_bytes())
            ))
        };
        let (true, Some(above), Some(name)) = (path.is_absolute(), path.parent(), path.file_name())
        else {
            return Err(invalid(&"it must start with '/' and end with a name"));
        };
        let name = Name::new(name.as_bytes().to_vec()).map_err(|error| invalid(&error))?;
        let above = above
            .iter()
            .skip(1)
            .fold(Bytes::from("/"), |path, name| join(&path, name.as_bytes()));
        let parent = self.namespace.resolve(&above).await?.attr;
        let mut entry = Entry {
            path: join(&above, name.as_bytes()),
            parent,
            name,
            found: None,
        };
        let found = self.namespace.lookup(parent.ino, &entry.name).await;
        entry.found = found.map_err(|error| entry.failure(error))?.value;
        Ok(entry)
    }

    /// Where something called `name` goes: to `target`, or into it if that is a directory or ends with a slash.
    pub(super) async fn destination(
        &self,
        target: &OsStr,
        name: Option<&OsStr>,
    ) -> Result<Entry, Failure> {
        let path = Path::new(target);
        if !target.as_bytes().ends_with(b"/") {
            let entry = self.entry(path).await?;
            if !entry.is_directory() {
                return Ok(entry);
            }
        }
        let unnamed = || {
            Failure::usage(format!(
                "{}: is a directory: add the name of the file",
                shown(target.as_bytes())
            ))
        };
        self.entry(&path.join(name.ok_or_else(unnamed)?)).await
    }

    /// Applies an operation; an error names `entry`.
    pub(super) async fn apply(&self, entry: &Entry, op: Op) -> Result<(), Failure> {
        self.namespace
            .apply(op)
            .await
            .map(drop)
            .map_err(|error| entry.failure(error))
    }

    /// Fails if the entry is or contains a mount point.
    pub(super) async fn check_movable(&self, entry: &Entry) -> Result<(), Failure> {
        let path = Path::new(OsStr::from_bytes(&entry.path));
        let topology = TopologyCache::new(self.master.clone()).get().await?;
        if let Some((_, mount)) = topology
            .mounts
            .iter()
            .find(|(_, mount)| Path::new(&mount.path).starts_with(path))
        {
            return Err(entry.failure(format!(
                "{} is a mount point: see 'forebay fs unmount'",
                mount.path
            )));
        }
        Ok(())
    }
}
