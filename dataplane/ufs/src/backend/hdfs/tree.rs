//! The directory tree of a mount.

use super::{namenodes::NameNodes, owners::Owners};
use crate::{
    counter::Counter,
    error::{Error, Result},
    location::Location,
    options::Options,
    retry::{Attempts, Failure},
    under_store::Object,
    writer::Precondition,
};
use forebay_types::{
    Code, Fingerprint,
    mount_option::{WRITE, WRITE_OFF},
};
use hdfs_native::{Client, client::FileStatus};
use std::sync::Arc;
use tokio::sync::Semaphore;

/// How the names of files start that are being written. No key has such a name.
pub(super) const STAGED_PREFIX: &str = ".forebay-upload-";

pub(super) const PERMISSION_BITS: u16 = 0o1777;

/// The directory that a URI names, and everything below.
pub(super) struct Tree {
    pub(super) namenodes: NameNodes,
    /// `hdfs://HOST`, for messages.
    pub(super) host: String,
    /// Path of the directory, without a `/` at its end.
    root: String,
    /// Whether the mount allows changes.
    pub(super) is_writable: bool,
    pub(super) owners: Owners,
    pub(super) counter: Counter,
    /// Limits concurrent reads and writes.
    pub(super) connections: Arc<Semaphore>,
}

/// Whether a segment of a path can be the name of a file or directory.
pub(super) fn is_name(segment: &str) -> bool {
    !matches!(segment, "" | "." | "..")
}

/// Whether a path names a file that is being written, or was when its writer was killed.
pub(super) fn is_staged(path: &str) -> bool {
    let name = path.rsplit('/').next();
    name.is_some_and(|name| name.starts_with(STAGED_PREFIX))
}

/// The path of `name` in the directory of `path`.
pub(super) fn sibling(path: &str, name: &str) -> String {
    let (directory, _) = path.rsplit_once('/').unwrap_or_default();
    format!("{directory}/{name}")
}

impl Tree {
    pub(super) fn new(location: &Location, options: &Options) -> Result<Tree> {
        let root = location.prefix.trim_end_matches('/');
        let slash = if root.is_empty() { "" } else { "/" };
        Ok(Tree {
            namenodes: NameNodes::new(location, options)?,
            host: location.root(),
            root: format!("{slash}{root}"),
            is_writable: options.text(WRITE).is_some_and(|mode| mode != WRITE_OFF),
            owners: Owners::new(options),
            counter: Counter::default(),
            connections: Arc::new(Semaphore::new(options.number("connections") as usize)),
        })
    }

    /// The path of a key; `None` if no path can have it.
    pub(super) fn path(&self, key: &[u8]) -> Option<String> {
        let key = std::str::from_utf8(key).ok()?;
        let names = key.split('/').all(is_name) && !key.contains(':') && !is_staged(key);
        names.then(|| format!("{}/{key}", self.root))
    }

    /// The path of the directory whose keys begin with `prefix`.
    pub(super) fn directory(&self, prefix: &[u8]) -> Option<String> {
        match prefix.strip_suffix(b"/") {
            Some(key) => self.path(key),
            None if prefix.is_empty() && self.root.is_empty() => Some("/".to_owned()),
            None if prefix.is_empty() => Some(self.root.clone()),
            None => None,
        }
    }

    /// A path for messages.
    pub(super) fn uri(&self, path: &str) -> String {
        format!("{}{}", self.host, path.escape_debug())
    }

    /// Sends a request that can be repeated. `verb` and `path` are for messages.
    pub(super) async fn request<T, F>(
        &self,
        verb: &str,
        path: &str,
        request: impl Fn(Client) -> F + Send + Sync,
    ) -> Result<T>
    where
        F: Future<Output = hdfs_native::Result<T>> + Send,
    {
        let action = format!("{verb} {}", self.uri(path));
        let mut attempts = Attempts::default();
        loop {
            let failure = match self.namenodes.request(&action, &request).await {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            attempts.next(&self.namenodes.policy, failure).await?;
            self.counter.retried();
        }
    }

    /// Sends a repeatable request that changes the store, and counts it as a write.
    pub(super) async fn change<T, F>(
        &self,
        verb: &str,
        path: &str,
        request: impl Fn(Client) -> F + Send + Sync,
    ) -> Result<T>
    where
        F: Future<Output = hdfs_native::Result<T>> + Send,
    {
        self.counter.write();
        self.request(verb, path, request).await
    }

    /// Sends a change whose conditions must be checked again before a retry.
    pub(super) async fn change_once<T, F>(
        &self,
        verb: &str,
        path: &str,
        request: impl FnOnce(Client) -> F + Send,
    ) -> Result<T, Failure>
    where
        F: Future<Output = hdfs_native::Result<T>> + Send,
    {
        self.counter.write();
        let action = format!("{verb} {}", self.uri(path));
        self.namenodes.request(&action, request).await
    }

    /// The file or directory at `path`.
    pub(super) async fn status(&self, path: &str) -> Result<Option<FileStatus>> {
        let request = |client: Client| async move { client.get_file_info(path).await };
        match self.request("stat", path, request).await {
            Err(error) if error.code == Code::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    pub(super) async fn file(&self, path: &str) -> Result<Option<FileStatus>> {
        Ok(self.status(path).await?.filter(|status| !status.isdir))
    }

    /// The file at `path`, which must have this version.
    pub(super) async fn expect(&self, path: &str, version: &Fingerprint) -> Result<FileStatus> {
        let found = self.file(path).await?;
        let found = found.filter(|found| fingerprint(found) == *version);
        found.ok_or_else(|| self.changed(path))
    }

    pub(super) fn changed(&self, path: &str) -> Error {
        Error::new(Code::Stale, format!("{} has changed", self.uri(path)))
    }

    /// Renames a file that has just been seen in this version, which it keeps.
    pub(super) async fn rename(
        &self,
        from: &str,
        version: &Fingerprint,
        to: &str,
        condition: &Precondition,
    ) -> Result<()> {
        let mut attempts = Attempts::default();
        loop {
            if let Precondition::Version(replaced) = condition {
                self.expect(to, replaced).await?;
            }
            let replaces = *condition != Precondition::Absent;
            let rename = |client: Client| async move { client.rename(from, to, replaces).await };
            match self.change_once("write", to, rename).await {
                Ok(()) => return Ok(()),
                Err(failure) if failure.error.code == Code::AlreadyExists => {
                    return Err(self.changed(to));
                }
                Err(failure) => attempts.next(&self.namenodes.policy, failure).await?,
            }
            match self.expect(from, version).await {
                Ok(_) => self.counter.retried(),
                // Perhaps only the response was lost.
                Err(error) if error.code == Code::Stale => {
                    return self.expect(to, version).await.map(drop);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Deletes a file or an empty directory, if it exists.
    pub(super) async fn delete(&self, path: &str) -> Result<()> {
        let delete = |client: Client| async move { client.delete(path, false).await };
        match self.change("delete", path, delete).await {
            Err(error) if error.code != Code::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    pub(super) fn object(&self, key: Vec<u8>, status: &FileStatus) -> Object {
        Object {
            key: key.into(),
            fingerprint: fingerprint(status),
            mtime_ns: mtime_ns(status),
            access: self.owners.access(status),
        }
    }

    pub(super) async fn set_mode(&self, path: &str, mode: u16) -> Result<()> {
        let mode = (mode & PERMISSION_BITS).into();
        let set = |client: Client| async move { client.set_permission(path, mode).await };
        self.change("write", path, set).await
    }

    /// As far as HDFS allows it: only its superuser can give a file away.
    pub(super) async fn set_owner(
        &self,
        own: &FileStatus,
        [user, group]: [Option<&str>; 2],
    ) -> Result<()> {
        let group = group
            .filter(|group| *group != own.group)
            .map(|group| (None, Some(group)));
        let user = user
            .filter(|user| *user != own.owner)
            .map(|user| (Some(user), None));
        for (user, group) in group.into_iter().chain(user) {
            let set =
                |client: Client| async move { client.set_owner(&own.path, user, group).await };
            match self.change("write", &own.path, set).await {
                Err(error) if error.code != Code::PermissionDenied => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Creates a directory and those above it, but never that of the mount: all files would seem deleted.
    pub(super) async fn create_directory(&self, path: &str) -> Result<()> {
        self.check_root().await.map_err(Error::into_unavailable)?;
        let create = |client: Client| async move { client.mkdirs(path, 0o755, true).await };
        self.change("create", path, create).await
    }

    pub(super) async fn create_parent(&self, path: &str) -> Result<()> {
        match path.rsplit_once('/') {
            Some((parent, _)) if !parent.is_empty() => self.create_directory(parent).await,
            _ => Ok(()),
        }
    }

    /// Fails unless the directory of the mount exists: only then what is missing in it was deleted.
    pub(super) async fn check_root(&self) -> Result<()> {
        let root = self.directory(b"").unwrap_or_default();
        let status = self.status(&root).await?;
        if status.is_some_and(|status| status.isdir) {
            return Ok(());
        }
        let text = format!(
            "{} is not a directory: create it or correct the URI",
            self.uri(&root)
        );
        Err(Error::new(Code::NotFound, text))
    }
}

/// HDFS has milliseconds.
fn mtime_ns(status: &FileStatus) -> i64 {
    i64::try_from(status.modification_time)
        .unwrap_or(i64::MAX)
        .saturating_mul(1_000_000)
}

/// The version of a file.
pub(super) fn fingerprint(status: &FileStatus) -> Fingerprint {
    Fingerprint {
        size: status.length as u64,
        mtime_ns: mtime_ns(status),
        etag: String::new(),
    }
}
