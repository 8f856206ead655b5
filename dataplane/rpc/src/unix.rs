//! Unix sockets that only their owner may use.

use std::{
    fs, io,
    os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// Longest path of a socket, in bytes. The kernel allows 107, one of which the temporary name needs.
pub const MAX_PATH: usize = 106;

/// Binds the socket `path` with mode 0600, replacing one that a previous process left. `bind` binds a
/// temporary path, which is restricted and then moved into place: nobody can connect before the
/// permissions are set, and clients find either the old socket or the new one.
pub fn bind_private<L>(path: &Path, bind: impl FnOnce(&Path) -> io::Result<L>) -> io::Result<L> {
    let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?;
    // The kubelet ignores hidden files in the directory where it discovers plugins.
    let mut hidden = std::ffi::OsString::from(".");
    hidden.push(name);
    let temporary = path.with_file_name(hidden);
    require_socket_or_nothing(path)?;
    require_socket_or_nothing(&temporary)?;
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = bind(&temporary)?;
    let placed = fs::set_permissions(&temporary, fs::Permissions::from_mode(0o600))
        .and_then(|()| fs::rename(&temporary, path));
    if let Err(error) = placed {
        // The first error is the one to report.
        let _ = fs::remove_file(&temporary);
        return Err(error);
    }
    Ok(listener)
}

fn require_socket_or_nothing(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if !found.file_type().is_socket() => Err(io::Error::new(
            io::ErrorKind::AlreadyExists,
            format!(
                "{} exists and is no socket: use another path",
                path.display()
            ),
        )),
        _ => Ok(()),
    }
}

/// Removes a socket when dropped, unless another process has replaced it.
#[derive(Debug)]
pub struct SocketFile {
    path: PathBuf,
    /// Device and inode.
    identity: (u64, u64),
}

impl SocketFile {
    /// Of the socket that was just bound at `path`. Must be dropped before its listener: the inode's
    /// number may be reused afterwards.
    pub fn new(path: &Path) -> io::Result<SocketFile> {
        Ok(SocketFile {
            path: path.to_owned(),
            identity: identity(path)?,
        })
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if identity(&self.path).is_ok_and(|found| found == self.identity) {
            // Removed by somebody else in the meantime: nothing left to do.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    let metadata = fs::symlink_metadata(path)?;
    Ok((metadata.dev(), metadata.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    #[test]
    fn a_socket_is_private_and_is_removed_unless_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        let bind = || {
            let listener = bind_private(&path, |path| UnixListener::bind(path)).unwrap();
            (SocketFile::new(&path).unwrap(), listener)
        };
        let first = bind();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let second = bind();
        drop(first);
        assert!(path.exists(), "the successor's");
        drop(second);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_file_is_not_replaced_by_a_socket() {
        for name in ["s", ".s"] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join(name), "mine").unwrap();
            bind_private(&dir.path().join("s"), |path| UnixListener::bind(path)).unwrap_err();
            assert_eq!(fs::read(dir.path().join(name)).unwrap(), b"mine");
        }
    }
}
