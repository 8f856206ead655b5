//! Adds files by their paths.

use super::{
    headers::split,
    odd::{self, is_odd, require_path},
    spot::{Spot, Target, writable},
};
use crate::{
    change::{Intent, Outcome, Publish, WriteThrough},
    error::{Error, Result},
    mounts::Mounts,
    paths::segments,
    ports::Journal,
    reserved::require_renamed,
    stores::{check_key, enforces_conditions, has_tags},
    tree::Namespace,
};
use forebay_client::object::{Headers, etag, etag_of_inode};
use forebay_meta::Reply;
use forebay_proto::v1::{KeyCondition, KeyEntry, PrepareResponse};
use forebay_types::{
    Access, Attr, Code, Details, FileKind, Fingerprint, Ino, MountId, Name, Op,
    object::{Packed, is_encryption},
};
use quick_cache::sync::Cache;
use std::sync::{Arc, Weak};

/// Attempts at a path whose directories others remove at the same time.
pub(super) const ATTEMPTS: usize = 8;
/// Stores whose probe is remembered.
const PROBES: usize = 1_024;

pub struct KeyChanges {
    pub(super) namespace: Namespace,
    pub(super) mounts: Arc<Mounts>,
    pub(super) through: WriteThrough,
    pub(super) journal: Arc<dyn Journal>,
    /// Whether an open store enforces conditions, by its address.
    probes: Cache<(MountId, usize), (Weak<dyn forebay_ufs::UnderStore>, bool)>,
}

/// What a worker or an upload has stored.
pub struct Stored<'a> {
    pub key: &'a [u8],
    pub content: Fingerprint,
    pub headers: &'a Headers,
    /// They name its encryption, if it has any.
    pub is_described: bool,
    /// The file that had the path before the upload; 0: none.
    pub before: Ino,
    /// An index that the journal had reached before the upload.
    pub since: u64,
}

impl Stored<'_> {
    pub(super) fn entry(&self, mtime_ns: i64) -> KeyEntry {
        let mut encryption = self.headers.clone();
        encryption.retain(|name, _| is_encryption(name));
        KeyEntry {
            size: self.content.size,
            mtime_ns,
            etag: etag(&self.content),
            encryption,
            ..KeyEntry::default()
        }
    }
}

pub(super) fn contended() -> Error {
    Error::new(Code::Busy, "a directory of the key is removed all the time")
}

impl KeyChanges {
    pub fn new(
        namespace: Namespace,
        mounts: Arc<Mounts>,
        through: WriteThrough,
        journal: Arc<dyn Journal>,
    ) -> KeyChanges {
        KeyChanges {
            namespace,
            mounts,
            through,
            journal,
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

    /// Finds the place of a file in the tree and in the under store. What is in its way may be gone in the under store.
    pub(super) async fn find_file(&self, path: &[u8]) -> Result<(Spot, Target)> {
        let find = || async {
            let (spot, target) = self.find(path).await?;
            spot.require_file().map(|()| (spot, target))
        };
        match find().await {
            Err(error) if matches!(error.code, Code::NotDirectory | Code::IsDirectory) => {
                self.refresh(path).await?;
                find().await
            }
            found => found,
        }
    }

    /// Where the under store has a key, which need not be a path.
    pub(super) async fn target(&self, path: &[u8]) -> Result<Target> {
        if !is_odd(path) {
            return Ok(self.find(path).await?.1);
        }
        let meta = self.namespace.meta();
        let target = odd::target(&self.namespace, &self.mounts, path)?;
        writable(meta, &self.mounts, Some(target.mount))?;
        require_renamed(meta, Some(target.mount), &target.prefix())?;
        check_key(&*target.store, &target.key)?;
        Ok(target)
    }

    /// Where the under store gets a new file, whose key need not be a path.
    pub(super) async fn target_of_file(&self, path: &[u8]) -> Result<Target> {
        if is_odd(path) {
            return self.target(path).await;
        }
        Ok(self.find_file(path).await?.1)
    }

    /// Makes the tree show what the under store has under a path now.
    pub(super) async fn refresh(&self, path: &[u8]) -> Result<()> {
        require_path(path)?;
        for _ in 0..ATTEMPTS {
            match self.try_refresh(path).await {
                Err(error) if error.code == Code::NotFound => {}
                refreshed => return refreshed,
            }
        }
        Err(contended())
    }

    async fn try_refresh(&self, path: &[u8]) -> Result<()> {
        let meta = self.namespace.meta();
        let names = segments(path)?;
        let mut dir = Ino::ROOT;
        for (at, name) in names.iter().enumerate() {
            let has_store = meta
                .dir_state(dir)?
                .is_some_and(|state| self.mounts.policy(state.mount).is_some());
            if let Some(state) = meta.dir_state(dir)?.filter(|_| at + 1 == names.len())
                && let Some(mount) = state.mount
            {
                let key = [&state.prefix, name.as_bytes()].concat();
                self.through.flush_key(mount, &key).await?;
            }
            if has_store && (at + 1 == names.len() || meta.subdirectory(dir, name)?.is_none()) {
                self.namespace.sync().compare_name(dir, name).await?;
            }
            let Some(below) = meta.subdirectory(dir, name)? else {
                break;
            };
            dir = below;
        }
        Ok(())
    }

    /// Where the under store gets a file, and what has its path. If the ETag in `condition` is another one, such as
    /// `*`, the store is asked, and the tree follows it.
    pub async fn prepare(&self, path: &[u8], condition: &KeyCondition) -> Result<PrepareResponse> {
        let (spot, target) = if is_odd(path) {
            (None, self.target(path).await?)
        } else {
            let (spot, target) = self.find_file(path).await?;
            (Some(spot), target)
        };
        target.uploads()?;
        self.through.flush_key(target.mount, &target.key).await?;
        if *condition != KeyCondition::default() {
            self.require_conditions(&target).await?;
        }
        let ino = spot
            .as_ref()
            .and_then(|spot| spot.present)
            .map_or(Ino(0), |attr| attr.ino);
        let known = self.namespace.meta().file_ref(ino)?;
        let mut present = known.map(|file| file.fingerprint);
        if !condition.etag.is_empty()
            // The store checks the version of that inode, and not whichever it has now.
            && condition.etag != etag_of_inode(ino)
            && present.as_ref().is_none_or(|it| etag(it) != condition.etag)
        {
            let stored = stat(&target).await?;
            if let Some(spot) = spot.filter(|_| stored != present) {
                let name = spot.missing.first().unwrap_or(&spot.name);
                self.namespace
                    .sync()
                    .compare_surprising(spot.dir, name)
                    .await?;
            }
            present = stored;
        }
        Ok(PrepareResponse {
            mount: target.mount.0,
            key: target.key,
            ino: ino.0,
            present: present.map(Into::into),
            upload: String::new(),
            since: self.namespace.meta().applied(),
        })
    }

    async fn require_conditions(&self, target: &Target) -> Result<()> {
        let probe = async {
            let is_enforced = enforces_conditions(&*target.store).await?;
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
    pub async fn publish(&self, path: &[u8], stored: Stored<'_>) -> Result<KeyEntry> {
        let mtime_ns = self.journal.now_ns();
        if is_odd(path) {
            return Ok(stored.entry(mtime_ns));
        }
        for _ in 0..ATTEMPTS {
            let (spot, target) = self.find(path).await?;
            if target.key != stored.key {
                let text = "a directory of the key was renamed during the upload";
                return Err(Error::new(Code::Renaming, text));
            }
            match self.try_publish(spot, &target, &stored, mtime_ns).await {
                Err(error) if error.code == Code::NotFound => {}
                published => {
                    let ino = published?;
                    let mtime_ns = self.namespace.meta().uploaded_ns(ino)?.unwrap_or(mtime_ns);
                    return Ok(KeyEntry {
                        ino: ino.0,
                        ..stored.entry(mtime_ns)
                    });
                }
            }
        }
        Err(contended())
    }

    /// Publishes what was stored under the lock of its key. No earlier request can have hit that object, so what has
    /// replaced or removed it came later, and stays.
    pub(super) async fn publish_once(&self, path: &[u8], stored: Stored<'_>) -> Result<KeyEntry> {
        let replaced = stored.entry(self.journal.now_ns());
        match self.publish(path, stored).await {
            Err(error) if error.code == Code::Unconfirmed => {
                self.refresh(path).await.map(|()| replaced)
            }
            published => published,
        }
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
        let (xattrs, others) = split(stored.headers, has_tags(&*target.store)?);
        // New content must not open up a private file.
        let replaced = self.namespace.meta().lookup(parent, &spot.name)?;
        let access = match replaced.filter(|attr| attr.kind == FileKind::File) {
            Some(Attr { mode, uid, gid, .. }) => Access {
                mode: mode & 0o777,
                uid,
                gid,
            },
            None => self.access(target.mount, FileKind::File),
        };
        let op = Op::Publish {
            parent,
            name: spot.name,
            access,
            content: stored.content.clone(),
            mtime_ns,
            details: Details {
                xattrs,
                // This marks the file as one of the cluster.
                ctime_ns: Some(mtime_ns),
                ..Details::default()
            },
            replaces: None,
            key: Some(target.key.clone()),
        };
        let publish = Intent::Publish(Publish::Object {
            op,
            mount: target.mount,
            before: stored.before,
            since: stored.since,
            headers: stored.is_described.then(|| Packed::new(&others)),
        });
        match self.through.submit(publish).await?.reply() {
            Reply::Attr(attr) => Ok(attr.ino),
            _ => Ok(Ino(0)),
        }
    }

    /// Adds directories to the tree that the under store has because of an object below them. Returns the last.
    pub(super) async fn add_directories(
        &self,
        mut parent: Ino,
        names: &[Name],
        target: &Target,
    ) -> Result<Ino> {
        for name in names {
            let op = self.mkdir(parent, name, target);
            let implied = Intent::MakeDir {
                op,
                has_marker: false,
            };
            parent = ino_of(self.through.submit(implied).await?)?;
        }
        Ok(parent)
    }

    pub(super) fn mkdir(&self, parent: Ino, name: &Name, target: &Target) -> Op {
        Op::Mkdir {
            parent,
            name: name.clone(),
            access: self.access(target.mount, FileKind::Directory),
        }
    }

    /// What an object gets that is found in the under store.
    pub(super) fn access(&self, mount: MountId, kind: FileKind) -> Access {
        let mut attr = Attr::new(Ino(0), kind, 0);
        attr.mode = if kind == FileKind::File { 0o644 } else { 0o755 };
        if let Some(mount) = self.namespace.meta().mount(mount) {
            mount.spec.access().apply(&mut attr);
        }
        let Attr { mode, uid, gid, .. } = attr;
        Access { mode, uid, gid }
    }
}

/// What the under store has now.
pub(super) async fn stat(target: &Target) -> Result<Option<Fingerprint>> {
    match target.store.stat(&target.key).await {
        Err(error) if error.code == Code::NotFound => Ok(None),
        found => Ok(Some(found?.fingerprint)),
    }
}

pub(super) fn ino_of(made: Outcome) -> Result<Ino> {
    match made.reply() {
        Reply::Attr(attr) => Ok(attr.ino),
        _ => Err(Error::new(
            Code::Internal,
            "the journal answered without attributes",
        )),
    }
}
