//! A file that is written under a hidden name beside its target.
//!
//! There it gets the quota, storage policy and erasure coding of the target's directory, and Hadoop's
//! engines skip it because of the leading dot.

use super::{
    failure::failure,
    tree::{PERMISSION_BITS, STAGED_PREFIX, Tree, fingerprint, sibling},
};
use crate::{
    access::written_mode,
    error::{Error, Result},
    writer::Precondition,
};
use bytes::Bytes;
use forebay_types::{AccessChange, Code, Fingerprint};
use hdfs_native::{Client, HdfsError, WriteOptions, client::FileStatus, file::FileWriter};
use std::{sync::Arc, time::Duration};
use tokio::{runtime::Handle, time::timeout};

/// Age at which a staged file counts as left by a killed process.
const ABANDONED_AFTER: Duration = Duration::from_hours(24);
/// Limit for one part. The library replaces a silent DataNode after a minute.
const WRITE_TIMEOUT: Duration = Duration::from_mins(3);
/// The mode of a file that gets none from a program or another file.
const DEFAULT_MODE: u16 = 0o644;

/// Whether nobody has written to a staged file for a day.
pub(super) fn is_abandoned(status: &FileStatus) -> bool {
    Duration::from_millis(now_ms().saturating_sub(status.modification_time)) > ABANDONED_AFTER
}

fn now_ms() -> u64 {
    u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or_default()
}

/// Dropping it deletes the file, unless it was published.
pub(super) struct Staged {
    tree: Arc<Tree>,
    target: String,
    name: String,
    /// The file whose properties it gets.
    model: Option<Arc<FileStatus>>,
    state: State,
}

enum State {
    Open(Box<FileWriter>),
    /// Also after a failed write.
    Closed,
    /// Published or deleted.
    Gone,
}

impl Staged {
    pub(super) async fn create(
        tree: &Arc<Tree>,
        target: &str,
        model: Option<Arc<FileStatus>>,
    ) -> Result<Staged> {
        let mut options = WriteOptions {
            // The response to an earlier attempt may have been lost.
            overwrite: true,
            create_parent: false,
            // Until it is published.
            permission: 0o600,
            ..WriteOptions::default()
        };
        if let Some(model) = &model {
            options.block_size = model.blocksize;
            // Erasure-coded files report one replica, which would leave this file without redundancy.
            options.replication = model.replication.filter(|replicas| *replicas > 1);
        }
        let name = format!("{STAGED_PREFIX}{:032x}", rand::random::<u128>());
        let path = &sibling(target, &name);
        let options = &options;
        let create = |client: Client| async move { client.create(path, options).await };
        let file = match tree.change("write", target, create).await {
            Err(error) if error.code == Code::NotFound => {
                tree.create_parent(target).await?;
                tree.change("write", target, create).await?
            }
            created => created?,
        };
        Ok(Staged {
            tree: tree.clone(),
            target: target.to_owned(),
            name,
            model,
            state: State::Open(Box::new(file)),
        })
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn model(&self) -> Option<Arc<FileStatus>> {
        self.model.clone()
    }

    fn path(&self) -> String {
        sibling(&self.target, &self.name)
    }

    /// Appends bytes. After a failure it is unknown how many have arrived, so the file is given up.
    pub(super) async fn write(self, content: Bytes) -> Result<Staged> {
        self.send(Some(content)).await
    }

    pub(super) async fn close(self) -> Result<Staged> {
        self.send(None).await
    }

    /// Runs in a task, because a writer that is cancelled keeps its connection to the DataNode forever.
    async fn send(mut self, content: Option<Bytes>) -> Result<Staged> {
        let connection = self.tree.connections.clone().acquire_owned().await;
        let send = async move {
            let _connection = connection;
            let State::Open(mut file) = std::mem::replace(&mut self.state, State::Closed) else {
                unreachable!("a closed file is only published or read");
            };
            let stays_open = content.is_some();
            let sent = timeout(WRITE_TIMEOUT, async {
                match content {
                    Some(content) => Box::pin(file.write_bytes(content)).await.map(drop),
                    None => Box::pin(file.close()).await,
                }
            });
            let late = |late| Err(HdfsError::IOError(std::io::Error::from(late)));
            if let Err(error) = sent.await.unwrap_or_else(late) {
                let action = format!("write {}", self.tree.uri(&self.target));
                return Err(failure(&action, &error).error);
            }
            if stays_open {
                self.state = State::Open(file);
            }
            Ok(self)
        };
        tokio::spawn(send).await.map_err(|error| {
            Error::caused(Code::Unavailable, "a write to HDFS was interrupted", error)
        })?
    }

    /// Shows that the file is not abandoned: writing does not change its modification time.
    pub(super) async fn touch(&self) -> Result<()> {
        const UNCHANGED: u64 = u64::MAX;
        let path = &self.path();
        let touch =
            |client: Client| async move { client.set_times(path, now_ms(), UNCHANGED).await };
        self.tree.change("write", &self.target, touch).await
    }

    pub(super) async fn status(&self) -> Result<FileStatus> {
        let status = self.tree.status(&self.path()).await?;
        status.ok_or_else(|| dropped(&self.tree, &self.target))
    }

    /// Gives the closed file the name of its target, or deletes it.
    pub(super) async fn publish(
        mut self,
        condition: &Precondition,
        access: AccessChange,
    ) -> Result<Fingerprint> {
        let published = async {
            let status = self.status().await?;
            let mode = access.mode.map(|mode| written_mode(mode, false));
            let [mut user, mut group] = self.tree.owners.names(access);
            if let Some(model) = &self.model {
                self.copy_permissions(model, mode.unwrap_or(model.permission))
                    .await?;
                user = user.or(Some(&model.owner));
                group = group.or(Some(&model.group));
            } else {
                self.tree
                    .set_mode(&status.path, mode.unwrap_or(DEFAULT_MODE))
                    .await?;
            }
            self.tree.set_owner(&status, [user, group]).await?;
            let version = fingerprint(&status);
            let renamed = self
                .tree
                .rename(&status.path, &version, &self.target, condition);
            renamed.await?;
            Ok(version)
        };
        let published: Result<_> = published.await;
        let is_refused = published.as_ref().is_err_and(|e| !e.code.is_transient());
        if published.is_ok() || is_refused && self.tree.delete(&self.path()).await.is_ok() {
            self.state = State::Gone;
        }
        published
    }

    /// Sets the ACL of `model`, and then `mode`.
    async fn copy_permissions(&self, model: &FileStatus, mode: u16) -> Result<()> {
        let path = &self.path();
        let copy = |client: Client| async move {
            match client.get_acl_status(&model.path).await {
                Ok(acl) => {
                    // It may have inherited entries from its directory.
                    client.remove_acl(path).await?;
                    if !acl.entries.is_empty() {
                        client.modify_acl_entries(path, acl.entries).await?;
                    }
                }
                // ACLs are switched off.
                Err(HdfsError::RPCError(class, _)) if class.ends_with(".AclException") => {}
                // The model was deleted meanwhile.
                Err(HdfsError::FileNotFound(_)) => {}
                Err(error) => return Err(error),
            }
            let permission = mode & PERMISSION_BITS;
            client.set_permission(path, permission.into()).await
        };
        self.tree.change("write", &self.target, copy).await
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        let state = std::mem::replace(&mut self.state, State::Gone);
        let (State::Open(_) | State::Closed, Ok(runtime)) = (&state, Handle::try_current()) else {
            return;
        };
        let tree = self.tree.clone();
        let path = self.path();
        runtime.spawn(async move {
            if let State::Open(mut file) = state {
                // Only to end the connection.
                let _ = timeout(WRITE_TIMEOUT, Box::pin(file.close())).await;
            }
            if let Err(error) = tree.delete(&path).await {
                tracing::warn!(%error, "an unfinished upload stays in HDFS for a day");
            }
        });
    }
}

/// The error for an upload that no longer exists, after which a new one may succeed.
pub(super) fn dropped(tree: &Tree, target: &str) -> Error {
    let text = format!("cannot write {}: its upload was dropped", tree.uri(target));
    Error::new(Code::NotFound, text)
}
