//! The directory of the cluster's tree that a mount shows.
//!
//! It is a path, not an inode: an under store may be mounted again at the path, or above it, while the mount is
//! in use, and the root of the mount is then another directory. The kernel knows it as [`Ino::ROOT`] throughout.

use super::failure::{Failure, Result};
use forebay_types::{Code, Ino, Name, NameError};
use forebay_vfs::{Leased, Namespace};
use parking_lot::RwLock;
use std::{fmt, str::FromStr, time::Duration};

/// A path in the cluster's tree, and what it last led to.
#[derive(Debug)]
pub struct MountRoot {
    path: Vec<Name>,
    resolved: RwLock<Resolved>,
}

/// The entries along the path, and the directory at its end.
#[derive(Debug)]
struct Resolved {
    entries: Vec<(Ino, Name)>,
    ino: Ino,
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
            ino: Ino::ROOT,
        };
        MountRoot {
            path,
            resolved: RwLock::new(resolved),
        }
    }

    /// The cluster's number of what the kernel calls `ino`, and how long it stays that. Ready at the first poll when the
    /// path is cached.
    pub(crate) async fn cluster_ino(&self, namespace: &Namespace, ino: Ino) -> Result<Leased<Ino>> {
        let mut at = Leased {
            value: ino,
            valid: Duration::MAX,
        };
        if ino != Ino::ROOT || self.path.is_empty() {
            return Ok(at);
        }
        let mut entries = Vec::with_capacity(self.path.len());
        for name in &self.path {
            let found = namespace.lookup(at.value, name).await?;
            let Some(attr) = found.value else {
                let text = format!("{self} is not mounted in the cluster");
                return Err(Failure::of(Code::NotFound, text));
            };
            entries.push((at.value, name.clone()));
            at = Leased {
                value: attr.ino,
                valid: at.valid.min(found.valid),
            };
        }
        if self.resolved.read().ino != at.value {
            *self.resolved.write() = Resolved {
                entries,
                ino: at.value,
            };
        }
        Ok(at)
    }

    /// The kernel's number of what the cluster calls `ino`.
    pub(crate) fn kernel_ino(&self, ino: Ino) -> Ino {
        if ino == self.ino() { Ino::ROOT } else { ino }
    }

    /// The cluster's number of the root, as the path was last resolved.
    pub(crate) fn ino(&self) -> Ino {
        self.resolved.read().ino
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
