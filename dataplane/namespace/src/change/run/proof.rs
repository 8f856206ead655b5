//! Has stores show what their addresses do not: that a copy is somewhere else than its source.

use super::Runner;
use crate::error::{Error, Result};
use bytes::Bytes;
use forebay_service::mount_table::MountTable;
use forebay_types::{Code, Fingerprint};
use forebay_ufs::{
    Deletion, Depth, NewObject, Object, PROBE_PREFIX, Precondition, UnderStore, on_disk, writer_of,
};
use futures::TryStreamExt as _;
use std::{
    ffi::OsStr,
    future::ready,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::oneshot;

/// A store, and the prefix of a directory in it.
pub(in crate::change) type Directory<'a> = (&'a Arc<dyn UnderStore>, &'a [u8]);

impl Runner {
    /// Fails if an empty object that is put into one place shows in the other: directly, or with [`Depth::Recursive`] anywhere below.
    pub(in crate::change) async fn require_apart(
        &self,
        written: Directory<'_>,
        seen: Directory<'_>,
        depth: Depth,
    ) -> Result<()> {
        let name = format!("{PROBE_PREFIX}{:032x}", self.journal.unique());
        let [written, seen] =
            [written, seen].map(|(store, prefix)| (store.clone(), prefix.to_vec()));
        let (answer, answered) = oneshot::channel();
        // A caller that is cancelled must not leave the object behind.
        self.shutdown.spawn(async move {
            let shown = shows((&written.0, &written.1), (&seen.0, &seen.1), &name, depth);
            let _ = answer.send(shown.await);
        });
        let stopped = |_| Error::new(Code::Unavailable, "this master no longer leads");
        if answered.await.map_err(stopped)?? {
            return Err(Error::new(
                Code::InvalidArgument,
                "source and target are the same objects under two addresses, or contain each other: choose another target",
            ));
        }
        Ok(())
    }
}

/// Puts an object into one place, looks for it in the other, and deletes it.
async fn shows(
    written: Directory<'_>,
    seen: Directory<'_>,
    name: &str,
    depth: Depth,
) -> Result<bool> {
    let writer = writer_of(&**written.0)?;
    let key = [written.1, name.as_bytes()].concat();
    let probe = writer
        .put(NewObject::new(&key, Bytes::new(), &Precondition::Absent))
        .await;
    let probe = probe.map_err(|error| {
        Error::from(error).context("cannot prove that source and target are different places")
    })?;
    let (store, prefix) = seen;
    let is_seen = match depth {
        Depth::Directory => {
            let found = store.version(&[prefix, name.as_bytes()].concat()).await;
            found.map(|found| found.is_some())
        }
        Depth::Recursive => {
            let is_probe = |object: &Object| object.key.ends_with(name.as_bytes());
            let pages = store.list(prefix, depth);
            pages
                .try_any(|page| ready(page.objects.iter().any(is_probe)))
                .await
        }
    };
    writer.delete(&key, Deletion::Only(&probe.content)).await?;
    Ok(is_seen?)
}

/// The file system that the target of a move had at its start.
pub(crate) struct Anchor {
    key: Bytes,
    file_system: Option<String>,
    /// The root of a directory store, and the mount points below it.
    shares: (PathBuf, Vec<PathBuf>),
}

fn mount_table() -> Result<MountTable> {
    MountTable::read().map_err(|error| {
        Error::new(
            Code::Internal,
            format!("cannot read {}: {error}", MountTable::PATH),
        )
    })
}

fn unmounted() -> Error {
    Error::new(
        Code::CrossMount,
        "the target is on another file system than before: mount its disk or share again",
    )
}

impl Anchor {
    pub(crate) async fn of(target: &dyn UnderStore, key: Bytes) -> Result<Anchor> {
        let mut shares = (PathBuf::new(), Vec::new());
        if let Some(root) = on_disk::real_root(target).await? {
            let below = mount_table()?
                .points()
                .filter(|point| point.starts_with(&root) && *point != root)
                .map(Path::to_owned)
                .collect();
            shares = (root, below);
        }
        Ok(Anchor {
            shares,
            file_system: on_disk::file_system_at(target, &key).await?,
            key,
        })
    }

    /// Fails if a disk or share was unmounted since.
    pub(crate) async fn require_mounted(&self, target: &dyn UnderStore) -> Result<()> {
        if on_disk::file_system_at(target, &self.key).await? == self.file_system {
            return Ok(());
        }
        Err(unmounted())
    }

    /// Fails unless a `copy` that was just seen under a key outlives the deletion of its `source`.
    pub(crate) async fn require_own(
        &self,
        (target, key): (&dyn UnderStore, &[u8]),
        copy: &Fingerprint,
        source: &Fingerprint,
    ) -> Result<()> {
        let links = on_disk::links(target, key).await?;
        // In a file system, a fingerprint has the number of its inode.
        if self.file_system.is_some() && copy == source || links.iter().any(|link| link.key == key)
        {
            return Err(Error::new(
                Code::InvalidArgument,
                "the target or a directory above it is a link or bind mount, and no copy: remove that, but no file behind it",
            ));
        }
        let path = self.shares.0.join(OsStr::from_bytes(key));
        for point in self.shares.1.iter().filter(|point| path.starts_with(point)) {
            mount_table()?.at(point).ok_or_else(unmounted)?;
        }
        self.require_mounted(target).await
    }
}
