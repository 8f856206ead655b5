//! Where master and worker of `forebay local` listen.

use crate::failure::Failure;
use forebay_rpc::unix::MAX_PATH;
use std::{
    env, fs,
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// The name of the directory in the data directory.
pub(super) const RUN: &str = "run";
const MAX_SOCKET_DIR_LEN: usize = MAX_PATH - "/master.sock".len();

/// Directory for the Unix sockets: in the data directory or, if that path is too long, a private
/// temporary directory.
pub(super) struct SocketDir {
    dir: PathBuf,
    temporary: bool,
}

impl SocketDir {
    pub(super) fn create(data_dir: &Path) -> Result<SocketDir, Failure> {
        let wanted = data_dir.join(RUN);
        let temporary = wanted.as_os_str().len() > MAX_SOCKET_DIR_LEN;
        let dir = if temporary {
            env::temp_dir().join(format!("forebay-{}", uuid::Uuid::new_v4().simple()))
        } else {
            wanted
        };
        let fail = |error| Failure::run(format!("cannot create {}: {error}", dir.display()));
        if dir.exists() {
            fs::set_permissions(&dir, fs::Permissions::from_mode(0o700)).map_err(fail)?;
        } else {
            fs::DirBuilder::new()
                .mode(0o700)
                .create(&dir)
                .map_err(fail)?;
        }
        Ok(SocketDir { dir, temporary })
    }

    pub(super) fn master(&self) -> PathBuf {
        self.dir.join("master.sock")
    }

    pub(super) fn worker(&self) -> PathBuf {
        self.dir.join("worker.sock")
    }
}

impl Drop for SocketDir {
    fn drop(&mut self) {
        if self.temporary {
            // Contains only sockets; leaving them behind is harmless.
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}
