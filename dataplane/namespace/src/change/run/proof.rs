//! Has stores show what their addresses do not: what they enforce, and that a copy is somewhere else than its source.

use crate::{
    error::{Error, Result},
    sync::events::check_feed,
};
use bytes::Bytes;
use forebay_service::mount_table::MountTable;
use forebay_types::{
    Code, Fingerprint, MountSpec, MovePolicy, Side,
    mount_option::{LOCKS, LOCKS_CLUSTER},
};
use forebay_ufs::{
    Deletion, Depth, NewObject, PROBE_PREFIX, Precondition, UnderStore, on_disk, writer_of,
};
use futures::TryStreamExt as _;
use std::{
    ffi::OsStr,
    future::ready,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

/// `checks_locks`: also refuses `locks=cluster` where it would not protect a file. Only the store can stop a late
/// upload of a node that has lost its lock.
pub(crate) async fn probe(
    spec: &MountSpec,
    store: &dyn UnderStore,
    checks_locks: bool,
) -> forebay_ufs::Result<()> {
    MovePolicy::check_filters(spec)
        .map_err(|why| forebay_ufs::Error::new(Code::InvalidArgument, why))?;
    if spec.has_snapshots() && spec.has_cluster_locks() {
        let text = "readers=snapshot cannot be used with locks=cluster, because a lock must show the latest version: remove one of them";
        return Err(forebay_ufs::Error::new(Code::InvalidArgument, text));
    }
    store.probe().await?;
    if checks_locks
        && MovePolicy::of(spec).is_ok_and(|policy| policy.is_some_and(|it| it.to == Side::Primary))
        && let Some(writer) = store.writer()
        && !writer.enforces_conditions().await?
    {
        let text = "the store does not enforce conditional uploads, so move_to=primary could overwrite what programs write: use 'forebay fs cp' while nobody writes";
        return Err(forebay_ufs::Error::new(Code::Unsupported, text));
    }
    if checks_locks {
        check_feed(spec, store).await?;
    }
    if !checks_locks
        || spec
            .options
            .get(LOCKS)
            .is_none_or(|scope| scope != LOCKS_CLUSTER)
    {
        return Ok(());
    }
    let text = match store.writer().filter(|_| spec.is_writable()) {
        Some(writer) if writer.enforces_conditions().await? => return Ok(()),
        Some(_) => {
            "locks=cluster needs conditional uploads, which the store does not enforce: use locks=local"
        }
        None => "locks=cluster needs write=through or write=back",
    };
    Err(forebay_ufs::Error::new(Code::Unsupported, text))
}

/// A store, and the prefix of a directory in it.
type Place<'a> = (&'a dyn UnderStore, &'a [u8]);

/// Fails if an empty object that is put into one place shows in the other: directly, or with [`Depth::Recursive`] anywhere below.
pub(crate) async fn require_apart(written: Place<'_>, seen: Place<'_>, depth: Depth) -> Result<()> {
    let name = format!("{PROBE_PREFIX}{}", uuid::Uuid::new_v4().simple());
    let (writer, key) = (writer_of(written.0)?, [written.1, name.as_bytes()].concat());
    let probe = writer
        .put(NewObject::new(&key, Bytes::new(), &Precondition::Absent))
        .await;
    let probe = probe.map_err(|error| {
        Error::from(error).context("cannot prove that source and target are different places")
    })?;
    let is_seen = match depth {
        Depth::Directory => seen
            .0
            .version(&[seen.1, name.as_bytes()].concat())
            .await
            .map(|found| found.is_some()),
        Depth::Recursive => {
            seen.0
                .list(seen.1, depth)
                .try_any(|page| {
                    ready(
                        page.objects
                            .iter()
                            .any(|it| it.key.ends_with(name.as_bytes())),
                    )
                })
                .await
        }
    };
    writer.delete(&key, Deletion::Only(&probe.content)).await?;
    if is_seen? {
        return Err(Error::new(
            Code::InvalidArgument,
            "source and target are the same objects under two addresses, or contain each other: choose another target",
        ));
    }
    Ok(())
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
