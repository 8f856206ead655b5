//! Resolves the cluster and the path that a command refers to.

use crate::{args::ClusterArgs, failure::Failure};
use bytes::Bytes;
use forebay_client::Master;
use forebay_fuse::fs::{MASTER_XATTR, ROOT_XATTR};
use forebay_rpc::Dialer;
use forebay_service::mount_table::MountTable;
use forebay_types::{Addresses, Code};
use forebay_vfs::{Namespace, Resolved};
use rustix::{fs::getxattr, io::Errno};
use std::{
    ffi::OsStr,
    fmt::Display,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

pub(crate) use forebay_types::text::shown;

impl ClusterArgs {
    /// The masters of `--master`, or else those of the mount that contains `path`.
    pub(crate) fn master_at(&self, dialer: &Dialer, path: &OsStr) -> Result<Master, Failure> {
        Ok(match &self.master {
            Some(addresses) => Master::new(dialer, addresses),
            None => Target::through_mount(dialer, Path::new(path))?.master,
        })
    }
}

/// The masters of the mount that contains `path`.
pub(crate) fn masters_of(path: &Path) -> Result<Addresses, Failure> {
    let addresses = String::from_utf8_lossy(&xattr(path, MASTER_XATTR)?).parse();
    addresses.map_err(|why| Failure::run(format!("{}: {why}", path.display())))
}

/// A path in the tree of a cluster.
pub(crate) struct Target {
    pub(crate) master: Master,
    /// Absolute, in the cluster's tree.
    pub(crate) path: Bytes,
}

impl Target {
    /// With `master`, `path` is in the cluster's tree. Otherwise it is a local path, and the mount
    /// that contains it names the masters.
    pub(crate) fn find(
        dialer: &Dialer,
        master: Option<&Addresses>,
        path: &OsStr,
    ) -> Result<Target, Failure> {
        match master {
            Some(addresses) => {
                let text = path.as_bytes();
                let path = if text == b"." { b"/" } else { text };
                if !path.starts_with(b"/") {
                    return Err(Failure::usage(format!(
                        "invalid path '{}': a path in the cluster's tree starts with '/'",
                        path.escape_ascii()
                    )));
                }
                let path = Bytes::copy_from_slice(path);
                Ok(Target {
                    master: Master::new(dialer, addresses),
                    path,
                })
            }
            None => Target::through_mount(dialer, Path::new(path)),
        }
    }

    fn through_mount(dialer: &Dialer, local: &Path) -> Result<Target, Failure> {
        // What is missing is reported by the command, unless that is about files which the mount does not show.
        let path = full(local);
        let local = path
            .ancestors()
            .find(|above| !matches!(above.try_exists(), Ok(false)))
            .unwrap_or(&path);
        let missing = path.strip_prefix(local).unwrap_or(Path::new(""));
        let addresses = masters_of(local).or_else(|_| masters_of(&path))?;
        Ok(Target {
            master: Master::new(dialer, addresses),
            path: join_path(cluster_path(local)?, missing),
        })
    }

    pub(crate) fn shown(&self) -> String {
        shown(&self.path)
    }

    /// The cluster's tree, as it is now.
    pub(crate) fn namespace(&self) -> Namespace {
        Namespace::uncached(self.master.clone())
    }

    /// What the path leads to.
    pub(crate) async fn resolve(&self) -> Result<Resolved, Failure> {
        match self.namespace().resolve(&self.path).await {
            Err(error) if error.code == Code::NotFound => Err(Failure::run(format!(
                "{}: no such file or directory",
                self.shown()
            ))),
            resolved => Ok(resolved?),
        }
    }
}

/// The path of `local` in the cluster's tree. A mount may show a part of the tree, and a bind mount a part of that.
fn cluster_path(local: &Path) -> Result<Bytes, Failure> {
    let fail = |why: &dyn Display| Failure::run(format!("{}: {why}", local.display()));
    let real = local.canonicalize().map_err(|error| fail(&error))?;
    let below = MountTable::read()?.path_on_device(&real);
    let below =
        below.ok_or_else(|| fail(&"its mount is not in the mount table: use --master ADDRESS"))?;
    let root = Bytes::from(xattr(local, ROOT_XATTR)?);
    Ok(join_path(root, &below))
}

fn join_path(parent: Bytes, below: &Path) -> Bytes {
    let names = below.iter().filter(|name| *name != "/");
    names.fold(parent, |path, name| join(&path, name.as_bytes()))
}

fn xattr(path: &Path, name: &str) -> Result<Vec<u8>, Failure> {
    let mut value = vec![0; 64 << 10];
    match getxattr(path, name, &mut value[..]) {
        Ok(len) => {
            value.truncate(len);
            Ok(value)
        }
        Err(Errno::NODATA | Errno::NOTSUP) => Err(Failure::usage(format!(
            "{} is not inside a Forebay mount: use a path inside a mount, or --master ADDRESS",
            full(path).display()
        ))),
        Err(Errno::NOTCONN) => Err(Failure::run(format!(
            "{}: the process of its mount has ended: mount it again, or run 'forebay umount'",
            full(path).display()
        ))),
        Err(error) => Err(Failure::run(format!("{}: {error}", full(path).display()))),
    }
}

fn full(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

pub(crate) fn join(parent: &[u8], name: &[u8]) -> Bytes {
    let mut path = parent.to_vec();
    if path.last() != Some(&b'/') {
        path.push(b'/');
    }
    path.extend_from_slice(name);
    path.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_and_invalid_utf8_are_escaped() {
        assert_eq!(shown("Zoë 1".as_bytes()), "Zoë 1");
        assert_eq!(shown(b"a\xffb\x1b[31m\n"), "a\\xffb\\u{1b}[31m\\n");
        assert_eq!(&join(b"/", b"x")[..], b"/x");
        assert_eq!(&join(b"/a", b"x")[..], b"/a/x");
    }
}
