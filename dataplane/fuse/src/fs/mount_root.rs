//! The directory of the cluster's tree that a mount shows.
//!
//! It is a path, not an inode: while the mount is in use, an under store may be mounted again at the path or above it, and
//! another program may empty the prefix and fill it again. The kernel knows the root as [`Ino::ROOT`] throughout.

use super::failure::{Failure, Result};
use forebay_types::{Access, Code, FileKind, Ino, Name, NameError};
use forebay_vfs::{Leased, Namespace, Volume};
use parking_lot::RwLock;
use std::{fmt, str::FromStr, time::Duration};

/// Names in the path of a Dataset: `/NAMESPACE/NAME`. A missing Dataset is an error. A missing directory in it is empty,
/// because a bucket does not tell an empty prefix from a missing one.
const DATASET_DEPTH: usize = 2;

/// The directories that a writable volume creates for itself, in which any user of a pod may write.
const FOR_EVERYBODY: Access = Access {
    mode: 0o777,
    uid: 0,
    gid: 0,
};

/// A path in the cluster's tree, and what it last led to.
#[derive(Debug)]
pub struct MountRoot {
    path: Vec<Name>,
    resolved: RwLock<Resolved>,
}

/// The entries along the path up to the first missing one, and the directory at its end.
#[derive(Debug, PartialEq, Eq)]
struct Resolved {
    entries: Vec<(Ino, Name)>,
    ino: Option<Ino>,
}

/// What a directory of the kernel is in the cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Location {
    At(Ino),
    /// The root, while the name at `depth` of its path is no directory in `parent`.
    Missing {
        parent: Ino,
        depth: usize,
    },
}

impl Default for MountRoot {
    /// The whole tree.
    fn default() -> MountRoot {
        MountRoot::new(Vec::new())
    }
}

impl FromStr for MountRoot {
    type Err = NameError;

    /// `/` or `/team-a/imagenet`; repeated and trailing slashes are ignored.
    fn from_str(path: &str) -> std::result::Result<MountRoot, NameError> {
        let names = path.split('/').filter(|name| !name.is_empty());
        let names = names.map(|name| Name::new(name.as_bytes().to_vec()));
        let path = names.collect::<std::result::Result<_, _>>()?;
        Ok(MountRoot::new(path))
    }
}

impl fmt::Display for MountRoot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            return f.write_str("/");
        }
        let mut names = self.path.iter();
        names.try_for_each(|name| write!(f, "/{}", String::from_utf8_lossy(name.as_bytes())))
    }
}

impl MountRoot {
    fn new(path: Vec<Name>) -> MountRoot {
        let resolved = Resolved {
            entries: Vec::new(),
            ino: Some(Ino::ROOT),
        };
        MountRoot {
            path,
            resolved: RwLock::new(resolved),
        }
    }

    /// Where the kernel's `ino` is, and how long it stays there. Ready at the first poll when the path is cached.
    pub(crate) async fn locate(&self, namespace: &Namespace, ino: Ino) -> Result<Leased<Location>> {
        let mut value = Location::At(ino);
        let mut valid = Duration::MAX;
        if ino != Ino::ROOT || self.path.is_empty() {
            return Ok(Leased { value, valid });
        }
        let mut entries = Vec::with_capacity(self.path.len());
        for (depth, name) in self.path.iter().enumerate() {
            let Location::At(parent) = value else { break };
            let found = namespace.lookup(parent, name).await?;
            entries.push((parent, name.clone()));
            valid = valid.min(found.valid);
            value = match found.value.filter(|attr| attr.kind == FileKind::Directory) {
                Some(attr) => Location::At(attr.ino),
                None if depth >= DATASET_DEPTH => Location::Missing { parent, depth },
                None => {
                    let text = format!("{self} is not mounted in the cluster");
                    return Err(Failure::of(Code::NotFound, text));
                }
            };
        }
        let ino = match value {
            Location::At(ino) => Some(ino),
            Location::Missing { .. } => None,
        };
        let resolved = Resolved { entries, ino };
        if *self.resolved.read() != resolved {
            *self.resolved.write() = resolved;
        }
        Ok(Leased { value, valid })
    }

    /// The cluster's number of what the kernel calls `ino`. Fails for a missing root.
    pub(crate) async fn cluster_ino(&self, namespace: &Namespace, ino: Ino) -> Result<Ino> {
        match self.locate(namespace, ino).await?.value {
            Location::At(ino) => Ok(ino),
            Location::Missing { .. } => {
                let text =
                    format!("the volume's subPath does not exist, or is no directory: {self}");
                Err(Failure::of(Code::NotFound, text))
            }
        }
    }

    /// The cluster's number of a directory that is about to change. Creates a missing root, and the directories above it.
    pub(crate) async fn provide(
        &self,
        volume: &Volume,
        namespace: &Namespace,
        ino: Ino,
    ) -> Result<Ino> {
        for _ in DATASET_DEPTH..=self.path.len() {
            match self.locate(namespace, ino).await?.value {
                Location::At(ino) => return Ok(ino),
                Location::Missing { parent, depth } => {
                    let place = (parent, self.path[depth].clone());
                    match volume.create_dir(place, FOR_EVERYBODY).await {
                        // Another node was faster, and the news may still be on its way.
                        Err(error) if error.code == Code::AlreadyExists => self.distrust(namespace),
                        created => drop(created?),
                    }
                }
            }
        }
        self.cluster_ino(namespace, ino).await
    }

    /// Fails with `Stale` if the store has got the missing root by now. A listing must show that.
    pub(crate) async fn confirm_missing(&self, namespace: &Namespace) -> Result<()> {
        let path = self.to_string().into();
        let found = tokio::select! {
            biased;
            () = namespace.cut_off_changed(false) => return Ok(()),
            found = Box::pin(namespace.resolve(&path)) => found,
        };
        if found.is_ok_and(|found| found.attr.kind == FileKind::Directory) {
            return Err(Failure::of(Code::Stale, format!("{self} exists again")));
        }
        Ok(())
    }

    /// Makes the next [`MountRoot::locate`] ask the masters.
    pub(crate) fn distrust(&self, namespace: &Namespace) {
        let entries = self.resolved.read().entries.clone();
        for (parent, name) in entries {
            namespace.distrust_name(parent, name);
        }
    }

    /// The kernel's number of what the cluster calls `ino`.
    pub(crate) fn kernel_ino(&self, ino: Ino) -> Ino {
        if ino == self.ino() { Ino::ROOT } else { ino }
    }

    /// The cluster's number of the root, as the path was last resolved.
    pub(crate) fn ino(&self) -> Ino {
        self.resolved.read().ino.unwrap_or(Ino::ROOT)
    }

    /// Whether the root is reached by this name.
    pub(crate) fn leads_through(&self, parent: Ino, name: &Name) -> bool {
        let resolved = self.resolved.read();
        let mut entries = resolved.entries.iter();
        entries.any(|(dir, entry)| (*dir, entry) == (parent, name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_read_and_shown() {
        for (path, shown) in [("/", "/"), ("", "/"), ("/a/b", "/a/b"), ("/a//b/", "/a/b")] {
            assert_eq!(path.parse::<MountRoot>().unwrap().to_string(), shown);
        }
        assert!("/a/../b".parse::<MountRoot>().is_err());
    }

    #[test]
    fn the_whole_tree_is_shown_as_it_is() {
        let root = MountRoot::default();
        assert_eq!(
            (root.kernel_ino(Ino::ROOT), root.kernel_ino(Ino(7))),
            (Ino::ROOT, Ino(7))
        );
    }
}
