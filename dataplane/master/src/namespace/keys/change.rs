//! Adds and removes files by their paths.
//!
//! The last upload wins in the under store, and uploads may be published in another order. So a publication that finds
//! another file under its name than its preparation did asks the store which one it has.

use super::spot::{Spot, Target};
use crate::{
    error::{Error, Result},
    namespace::{mounts::Mounts, through::WriteThrough, tree::Namespace},
    raft::proposer::Proposer,
};
use forebay_client::object::{self, Headers, etag};
use forebay_meta::{Command, Reply};
use forebay_proto::v1::{KeyCondition, KeyEntry, PrepareResponse};
use forebay_types::{
    Access, Attr, Code, Details, FileKind, Fingerprint, Ino, MountId, Name, Op, policy::is_within,
};
use quick_cache::sync::Cache;
use std::{
    sync::{Arc, Weak},
    time::{SystemTime, UNIX_EPOCH},
};

/// Attempts at a path whose directories others remove at the same time.
const ATTEMPTS: usize = 8;
/// Stores whose probe is remembered.
const PROBES: usize = 1_024;

pub(crate) struct KeyChanges {
    pub(super) namespace: Namespace,
    mounts: Arc<Mounts>,
    through: WriteThrough,
    proposer: Arc<Proposer>,
    /// Whether an open store enforces conditions, by its address.
    probes: Cache<(MountId, usize), (Weak<dyn forebay_ufs::UnderStore>, bool)>,
}

/// What a worker or an upload has stored.
pub(crate) struct Stored<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) content: Fingerprint,
    pub(crate) headers: &'a Headers,
    /// The file that had the path before the upload; 0: none.
    pub(crate) before: Ino,
}

fn contended() -> Error {
    Error::new(Code::Busy, "a directory of the key is removed all the time")
}

impl KeyChanges {
    pub(crate) fn new(
        namespace: Namespace,
        mounts: Arc<Mounts>,
        through: WriteThrough,
        proposer: Arc<Proposer>,
    ) -> KeyChanges {
        KeyChanges {
            namespace,
            mounts,
            through,
            proposer,
            probes: Cache::new(PROBES),
        }
    }

    pub(super) async fn find(&self, path: &[u8]) -> Result<(Spot, Target)> {
        for _ in 0..ATTEMPTS {
            let found = async {
                let spot = Spot::of(&self.namespace, path).await?;
                let target = spot.target(&self.namespace, &self.mounts)?;
                Ok::<_, Error>((spot, target))
            };
            match found.await {
                Err(error) if error.code == Code::NotFound => {}
                found => return found,
            }
        }
        Err(contended())
    }

    /// Where the under store gets a file, and what has its path. With an ETag in `condition`, that is as the store has it.
    pub(crate) async fn prepare(
        &self,
        path: &[u8],
        condition: &KeyCondition,
    ) -> Result<PrepareResponse> {
        let (spot, target) = self.find(path).await?;
        spot.require_file()?;
        target.api()?;
        if *condition != KeyCondition::default() {
            self.require_conditions(&target).await?;
        }
        let ino = spot.present.map_or(Ino(0), |attr| attr.ino);
        let known = self.namespace.meta().file_ref(ino)?;
        let mut present = known.map(|file| file.fingerprint);
        if !condition.etag.is_empty()
            && present.as_ref().is_none_or(|it| etag(it) != condition.etag)
        {
            present = stat(&target).await?;
        }
        Ok(PrepareResponse {
            mount: target.mount.0,
            key: target.key,
            ino: ino.0,
            present: present.map(Into::into),
            upload: String::new(),
        })
    }

    async fn require_conditions(&self, target: &Target) -> Result<()> {
        let probe = async {
            let is_enforced = target.writer()?.enforces_conditions().await?;
            // Keeps the address from being used again.
            Ok::<_, Error>((Arc::downgrade(&target.store), is_enforced))
        };
        let store = (target.mount, Arc::as_ptr(&target.store).addr());
        if self.probes.get_or_insert_async(&store, probe).await?.1 {
            return Ok(());
        }
        let text = "the under store does not enforce conditional uploads";
        Err(Error::new(Code::Unsupported, text))
    }

    /// Gives a path what was stored. The inode of the result is 0 if a later upload has replaced that.
    pub(crate) async fn publish(&self, path: &[u8], stored: Stored<'_>) -> Result<KeyEntry> {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        let mtime_ns = since.unwrap_or_default().as_nanos() as i64;
        for _ in 0..ATTEMPTS {
            let (spot, target) = self.find(path).await?;
            if target.key != stored.key {
                let text = "a directory of the key was renamed during the upload";
                return Err(Error::new(Code::Renaming, text));
            }
            match self.try_publish(spot, &target, &stored, mtime_ns).await {
                Err(error) if error.code == Code::NotFound => {}
                published => {
                    return Ok(KeyEntry {
                        size: stored.content.size,
                        mtime_ns,
                        etag: etag(&stored.content),
                        ino: published?.0,
                        ..KeyEntry::default()
                    });
                }
            }
        }
        Err(contended())
    }

    async fn try_publish(
        &self,
        spot: Spot,
        target: &Target,
        stored: &Stored<'_>,
        mtime_ns: i64,
    ) -> Result<Ino> {
        let parent = self
            .add_directories(spot.dir, &spot.missing, target)
            .await?;
        // An upload that was started elsewhere may have more metadata than a file can.
        let xattrs = object::xattrs(stored.headers).unwrap_or_default();
        let op = Op::Publish {
            parent,
            name: spot.name.clone(),
            access: self.access(target, FileKind::File),
            content: stored.content.clone(),
            mtime_ns,
            details: Details {
                xattrs,
                ..Details::default()
            },
            replaces: None,
            key: Some(target.key.clone()),
        };
        let _turn = self.through.turn(&op).await?;
        let present = self.namespace.meta().lookup(parent, &spot.name)?;
        if present.map_or(Ino(0), |attr| attr.ino) != stored.before
            && stat(target).await?.as_ref() != Some(&stored.content)
        {
            self.namespace
                .sync()
                .compare_name(parent, &spot.name)
                .await?;
            return Ok(Ino(0));
        }
        ino_of(&self.proposer.propose(Command::Op(op)).await?)
    }

    /// Adds directories to the tree that the under store has because of an object below them. Returns the last.
    async fn add_directories(
        &self,
        mut parent: Ino,
        names: &[Name],
        target: &Target,
    ) -> Result<Ino> {
        for name in names {
            let op = Op::Mkdir {
                parent,
                name: name.clone(),
                access: self.access(target, FileKind::Directory),
            };
            let _turn = self.through.turn(&op).await?;
            parent = match self.namespace.meta().lookup(parent, name)? {
                Some(attr) if attr.kind == FileKind::Directory => attr.ino,
                Some(_) => {
                    return Err(Error::new(
                        Code::NotDirectory,
                        format!("'{name}' is a file"),
                    ));
                }
                None => ino_of(
                    &self
                        .proposer
                        .propose(Command::Made { op, moved: None })
                        .await?,
                )?,
            };
        }
        Ok(parent)
    }

    /// What an object gets that is found in the under store.
    fn access(&self, target: &Target, kind: FileKind) -> Access {
        let mut attr = Attr::new(Ino(0), kind, 0);
        attr.mode = if kind == FileKind::File { 0o644 } else { 0o755 };
        if let Some(mount) = self.namespace.meta().mount(target.mount) {
            mount.spec.access().apply(&mut attr);
        }
        let Attr { mode, uid, gid, .. } = attr;
        Access { mode, uid, gid }
    }

    pub(crate) async fn create_directory(&self, path: &[u8]) -> Result<()> {
        for _ in 0..ATTEMPTS {
            let (mut spot, target) = self.find(path).await?;
            if spot.present.is_some_and(|attr| attr.kind == FileKind::File) {
                return Err(Error::new(
                    Code::NotDirectory,
                    format!("'{}' is a file", spot.name),
                ));
            }
            target.writer()?.check_key(&target.prefix())?;
            target.writer()?.create_directory(&target.prefix()).await?;
            spot.missing.push(spot.name);
            match self.add_directories(spot.dir, &spot.missing, &target).await {
                Err(error) if error.code == Code::NotFound => {}
                added => return added.map(drop),
            }
        }
        Err(contended())
    }

    /// Removes a file, or with a final `/` a directory unless it has entries. Directories below `top` end with their last
    /// name, unless they have a marker.
    pub(crate) async fn remove(&self, path: &[u8], top: &[u8]) -> Result<()> {
        let (spot, target) = match self.find(path).await {
            Err(error) if error.code == Code::NotDirectory => return Ok(()),
            found => found?,
        };
        let kind = if path.ends_with(b"/") {
            FileKind::Directory
        } else {
            FileKind::File
        };
        if spot.present.is_none_or(|attr| attr.kind != kind) {
            return Ok(());
        }
        let (parent, name) = (spot.dir, spot.name);
        self.keep_top((parent, &name), top, &target).await?;
        let removed = match kind {
            FileKind::File => self.remove_file(parent, name, &target).await,
            FileKind::Directory => self.remove_directory(parent, name, &target).await,
        };
        let pruned = async {
            removed?;
            self.prune(parent, top, &target).await
        };
        match pruned.await {
            // Another request has removed a directory above.
            Err(error) if error.code == Code::NotFound => Ok(()),
            pruned => pruned,
        }
    }

    async fn remove_file(&self, parent: Ino, name: Name, target: &Target) -> Result<()> {
        let op = Op::Remove {
            parent,
            name: name.clone(),
        };
        let _turn = self.through.turn(&op).await?;
        let mut content = self
            .through
            .file(parent, &name)?
            .map(|file| file.fingerprint);
        if content.is_none() {
            return Ok(());
        }
        for _ in 0..ATTEMPTS {
            if let Some(expected) = &content {
                match target.writer()?.delete(&target.key, expected).await {
                    Err(error) if error.code == Code::Stale => {
                        content = stat(target).await?;
                        continue;
                    }
                    deleted => deleted?,
                }
            }
            return self
                .proposer
                .propose(Command::Made { op, moved: None })
                .await
                .map(drop);
        }
        Err(Error::new(
            Code::Busy,
            format!("'{name}' changes all the time in the under store"),
        ))
    }

    async fn remove_directory(&self, parent: Ino, name: Name, target: &Target) -> Result<()> {
        let _turn = self.turn_to_remove(parent, &name).await?;
        match target.writer()?.remove_directory(&target.prefix()).await {
            Err(error) if error.code == Code::NotEmpty => return Ok(()),
            removed => removed?,
        }
        self.namespace
            .sync()
            .compare_name(parent, &name)
            .await
            .map(drop)
    }

    async fn turn_to_remove(&self, parent: Ino, name: &Name) -> Result<impl Sized + use<>> {
        let name = name.clone();
        self.through.turn(&Op::RemoveDir { parent, name }).await
    }

    /// The place of a directory that may end with its last name: it is below `top`, and no mount point.
    fn prunable(&self, dir: Ino, top: &[u8]) -> Result<Option<(Ino, Name)>> {
        let meta = self.namespace.meta();
        let is_below = meta.path(dir)?.is_some_and(|path| !is_within(top, &path));
        let has_key = meta
            .dir_state(dir)?
            .is_some_and(|state| !state.prefix.is_empty());
        Ok(meta.parent(dir)?.filter(|_| is_below && has_key))
    }

    /// Gives the directory `top` a marker before its last object is deleted.
    async fn keep_top(
        &self,
        (mut dir, name): (Ino, &Name),
        top: &[u8],
        target: &Target,
    ) -> Result<()> {
        let (meta, mut name) = (self.namespace.meta(), name.clone());
        while meta.is_only_name(dir, &name)? {
            let Some(above) = self.prunable(dir, top)? else {
                return self.mark(dir, target).await;
            };
            (dir, name) = above;
        }
        Ok(())
    }

    async fn mark(&self, dir: Ino, target: &Target) -> Result<()> {
        let state = self.namespace.meta().dir_state(dir)?;
        if let Some(state) = state.filter(|state| !state.prefix.is_empty()) {
            target.writer()?.create_directory(&state.prefix).await?;
        }
        Ok(())
    }

    /// Removes an empty directory and those above it, as far as the under store no longer has them.
    async fn prune(&self, mut dir: Ino, top: &[u8], target: &Target) -> Result<()> {
        let meta = self.namespace.meta();
        while meta.is_shorter(dir, 0)? {
            let Some((parent, name)) = self.prunable(dir, top)? else {
                // Several requests may have removed its last names at the same time.
                return self.mark(dir, target).await;
            };
            let _turn = self.turn_to_remove(parent, &name).await?;
            target
                .api()?
                .prune(&self.through.directory(dir)?.prefix)
                .await?;
            self.namespace.sync().compare_name(parent, &name).await?;
            dir = parent;
        }
        Ok(())
    }
}

/// What the under store has now.
async fn stat(target: &Target) -> Result<Option<Fingerprint>> {
    match target.store.stat(&target.key).await {
        Err(error) if error.code == Code::NotFound => Ok(None),
        found => Ok(Some(found?.fingerprint)),
    }
}

fn ino_of(reply: &Reply) -> Result<Ino> {
    match reply {
        Reply::Attr(attr) => Ok(attr.ino),
        _ => Err(Error::new(
            Code::Internal,
            "the journal answered without attributes",
        )),
    }
}
