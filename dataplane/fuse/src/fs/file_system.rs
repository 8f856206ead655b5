//! The parts of the file system, and the requests that only look: names and attributes.

use super::{
    directory::Directories,
    draft_log::{DraftLog, Left},
    failure::{Result, name_of, stale},
    granted_names::{GrantedNames, NameLog},
    leased_names::{self, LeasedNames},
    links,
    locks::Locker,
    mount_root::{Location, MountRoot},
    nodes::{Nodes, Settings},
    open_drafts::{OpenDrafts, id},
    outdated_paths::Paths,
    ownership::Ownership,
    reading::Reading,
    replaced_directories::ReplacedDirectories,
    second_open::SecondOpens,
    serial::Serials,
    usage::{self, LastUsage},
};
use crate::{
    inodes::{Backing, Inodes, is_link, is_mutable, master_ino},
    metrics::Metrics,
};
use forebay_client::{LocalWorker, LockSession, disk::Disk, sharing, skips_opens};
use forebay_types::{Attr, Code, FileKind, Ino, Name, Special};
use forebay_vfs::{
    Entry, KeptFiles, Leased, Namespace, Place, Served, Space, Target, Usage, Vfs, Volume,
};
use futures::FutureExt as _;
use parking_lot::{Mutex, RwLock};
use quick_cache::sync::Cache;
use std::{
    collections::HashSet,
    fs::File,
    sync::{Arc, atomic::AtomicBool},
    time::{Duration, Instant},
};

/// Nodes whose last lookup is remembered.
const LOOKUPS: usize = 16_384;

/// The file system. `B` is what keeps a backing file registered with the kernel.
pub struct Fs<B> {
    pub(crate) vfs: Arc<Vfs>,
    pub(super) root: MountRoot,
    /// The handle of its volume on Kubernetes.
    pub(crate) volume_id: Option<String>,
    pub(super) reading: Arc<Reading<B>>,
    /// `None` in a read-only mount.
    pub(super) writing: Option<Writing>,
    /// Set if the kernel opens files without asking, so that only reads arrive.
    pub(super) unopened: Option<Arc<KeptFiles>>,
    pub(super) drafts: Arc<OpenDrafts<B>>,
    pub(super) second_opens: SecondOpens,
    pub(super) paths: Paths,
    pub(crate) directories: Directories,
    pub(crate) replaced: ReplacedDirectories,
    granted: Mutex<GrantedNames>,
    ownership: RwLock<Ownership>,
    usage: LastUsage,
    /// Counters.
    pub metrics: Metrics,
}

/// What only a writable mount has.
pub(super) struct Writing {
    pub(super) session: LockSession,
    pub(super) has_cluster_locks: bool,
    /// It has none, although a new mount would.
    pub(super) misses_cluster_locks: AtomicBool,
    has_snapshots: bool,
    pub(super) is_for_readers: bool,
    pub(super) lockers: Mutex<HashSet<Locker>>,
    /// By node, the name and the serial number with which the kernel has looked it up last.
    pub(super) lookups: Cache<Ino, (Place, Ino)>,
    pub(super) served: Served,
    leased: Mutex<LeasedNames>,
    pub(super) serials: Serials,
}

/// What a writable mount starts with.
pub(crate) struct Writable {
    /// A memory file, with the [`Nodes`] of a predecessor.
    pub(crate) nodes: File,
    /// `None`: there will be no successor.
    pub(crate) log: Option<(DraftLog, Vec<Left>)>,
    /// The kernel has had another FUSE host.
    pub(crate) is_inherited: bool,
    /// It is a [mount for readers](super::for_readers).
    pub(crate) is_for_readers: bool,
}

/// What a name leads to.
#[derive(Clone, Copy, Debug)]
pub struct Found {
    /// With the node id as its inode.
    pub attr: Attr,
    /// It is a draft, whose attributes can change at any time.
    pub is_draft: bool,
    /// Other nodes are changing its directory, and this process has caught up with them.
    pub is_fresh: bool,
}

impl<B: Backing> Fs<B> {
    /// Shows what is below `root`, read-only. With `passthrough`, the kernel reads files that are whole on the node by
    /// itself, as far as it can.
    pub fn new(vfs: Vfs, root: MountRoot, passthrough: bool, metrics: Metrics) -> Fs<B> {
        let vfs = Arc::new(vfs);
        let reading = Arc::new(Reading::new(vfs.clone(), passthrough, metrics.clone()));
        let parts = (Nodes::default(), None);
        let dirty = metrics.pending.clone();
        Fs {
            drafts: OpenDrafts::new((vfs.clone(), None, 0), parts, reading.clone(), dirty),
            vfs,
            root,
            volume_id: None,
            reading,
            writing: None,
            unopened: None,
            second_opens: SecondOpens::default(),
            paths: Paths::default(),
            directories: Directories::default(),
            replaced: ReplacedDirectories::default(),
            granted: Mutex::default(),
            ownership: RwLock::default(),
            usage: LastUsage::default(),
            metrics,
        }
    }

    /// Makes this file system writable.
    pub(crate) async fn writable(self, with: Writable) -> anyhow::Result<Fs<B>> {
        let left_settings = Settings::read(&with.nodes);
        let settings = match left_settings {
            Some(settings) => settings,
            None => Settings::create(&with.nodes, self.sharing().await?)?,
        };
        let session = LockSession::new(self.namespace().master().clone(), settings.session);
        let (log, left) = with.log.unzip();
        let granted = log.as_ref().map_or_default(DraftLog::locks);
        let drafts = OpenDrafts::new(
            (self.vfs.clone(), Some(session.clone()), settings.session),
            (Nodes::open(with.nodes)?, log),
            self.reading.clone(),
            self.metrics.pending.clone(),
        );
        let serials = Serials::default();
        for lock in granted.iter().filter(|_| settings.has_cluster_locks) {
            serials.keep(lock.file.serial, lock.file.serial);
        }
        for left in left.unwrap_or_default() {
            drafts.resume(left)?;
        }
        if left_settings.is_some() {
            drafts.volume.resume_locks(granted).await?;
        }
        let writing = Writing {
            session,
            has_cluster_locks: settings.has_cluster_locks,
            misses_cluster_locks: AtomicBool::new(false),
            has_snapshots: settings.has_snapshots && !with.is_for_readers,
            is_for_readers: with.is_for_readers,
            lockers: Mutex::default(),
            lookups: Cache::new(LOOKUPS),
            served: Served::default(),
            leased: Mutex::new(LeasedNames::new(Instant::now(), with.is_inherited)),
            serials,
        };
        Ok(Fs {
            writing: Some(writing),
            drafts,
            ..self
        })
    }

    /// Whether a new mount should [skip opens](Fs::skip_opens). In doubt, it does not.
    pub(crate) async fn should_skip_opens(&self) -> bool {
        match self.nearest_directory().await {
            Ok(Some(dir)) if !self.is_writable() => {
                let skips = skips_opens(self.namespace().master(), dir).await;
                skips.unwrap_or(false)
            }
            _ => false,
        }
    }

    /// Lets the kernel open files without asking. It never asks again then, so a successor must do the same.
    pub(crate) fn skip_opens(&mut self) {
        self.unopened = Some(KeptFiles::start(self.vfs.clone()));
    }

    pub(crate) fn skips_opens(&self) -> bool {
        self.unopened.is_some()
    }

    /// Whether the kernel may ever read a file by itself.
    pub(crate) fn has_use_for_passthrough(&self) -> bool {
        let shows_inodes = |it: &Writing| it.has_snapshots || it.is_for_readers;
        !self.skips_opens() && self.writing.as_ref().is_none_or(shows_inodes)
    }

    /// Whether the mounts at the root and below have locks that count on all nodes, and `readers=snapshot`. A missing root is reported later.
    pub(super) async fn sharing(&self) -> Result<[bool; 2]> {
        let Some(dir) = self.nearest_directory().await? else {
            return Ok([false; 2]);
        };
        let sharing = sharing(self.namespace().master(), dir, true).await?;
        Ok([sharing.enabled, sharing.has_snapshots])
    }

    /// The root, or the directory above a missing one.
    pub(super) async fn nearest_directory(&self) -> Result<Option<Ino>> {
        let located = self.root.locate(self.namespace(), Ino::ROOT).await;
        match located.map(|it| it.value) {
            Ok(Location::At(dir) | Location::Missing { parent: dir, .. }) => Ok(Some(dir)),
            Err(failure) if failure.errno == Code::NotFound.errno() => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Fails unless the root exists. A writable mount creates it.
    pub(crate) async fn require_root(&self) -> Result<()> {
        if self.is_writable() {
            self.root
                .provide(self.volume(), self.namespace(), Ino::ROOT)
                .await?;
        } else {
            self.root.cluster_ino(self.namespace(), Ino::ROOT).await?;
        }
        self.getattr(Ino::ROOT).await.map(drop)
    }

    /// Calls `look` with the location of an inode, and again if that is the root and has vanished just then.
    pub(super) async fn look_at<T, F: Future<Output = Result<T>>>(
        &self,
        ino: Ino,
        look: impl Fn(Leased<Location>) -> F,
    ) -> Result<T> {
        let vanished = [Code::NotFound, Code::Stale].map(Code::errno);
        let mut may_retry = ino == Ino::ROOT;
        loop {
            let looked = async { look(self.root.locate(self.namespace(), ino).await?).await };
            match looked.await {
                Err(failure) if may_retry && vanished.contains(&failure.errno) => {
                    self.root.distrust(self.namespace());
                    may_retry = false;
                }
                looked => return looked,
            }
        }
    }

    /// The attributes of a missing root.
    pub(super) fn empty_root(&self) -> Attr {
        Attr {
            mode: if self.is_writable() { 0o777 } else { 0o555 },
            ..Attr::new(Ino::ROOT, FileKind::Directory, 0)
        }
    }

    /// Whether programs can write.
    pub fn is_writable(&self) -> bool {
        self.writing.is_some()
    }

    /// Whether locks count on all nodes.
    pub(crate) fn has_cluster_locks(&self) -> bool {
        self.writing.as_ref().is_some_and(|it| it.has_cluster_locks)
    }

    pub(crate) fn ownership(&self) -> Ownership {
        *self.ownership.read()
    }

    /// Sets the `fsGroup`; returns whether it has changed.
    pub(crate) fn set_group(&self, group: Option<u32>) -> bool {
        std::mem::replace(&mut self.ownership.write().fs_group, group) != group
    }

    /// Ends passthrough, which the kernel refuses. Returns whether it was on.
    pub fn disable_passthrough(&self) -> bool {
        self.reading.disable_passthrough()
    }

    /// The namespace below.
    pub fn namespace(&self) -> &Namespace {
        self.vfs.namespace()
    }

    /// The write path below.
    pub fn volume(&self) -> &Volume {
        &self.drafts.volume
    }

    /// Runs the calls to the disks of this node.
    pub(crate) fn disk(&self) -> &Disk {
        self.vfs.disk()
    }

    /// The node's worker below.
    pub fn local_worker(&self) -> Option<&Arc<dyn LocalWorker>> {
        self.vfs.local_worker()
    }

    /// The directory that the mount shows.
    pub fn root(&self) -> &MountRoot {
        &self.root
    }

    /// Open inodes.
    pub fn inodes(&self) -> &Inodes<B> {
        &self.reading.inodes
    }

    /// Number and size of the files in the mount.
    pub async fn usage(&self) -> Usage {
        let path = self.root.to_string();
        self.usage.get(self.namespace(), &path).await
    }

    /// The quota that `df` shows for a node.
    pub(crate) async fn space(&self, node: Ino) -> Option<Space> {
        self.writing.as_ref()?;
        let deadline = Instant::now() + usage::WAIT;
        let target = tokio::time::timeout_at(deadline.into(), self.target(node));
        self.volume()
            .space(target.await.ok()?.ok()?, deadline)
            .await
    }

    pub(super) async fn place(&self, parent: Ino, name: &[u8]) -> Result<Place> {
        let name = name_of(name)?;
        let parent = self.root.provide(self.volume(), self.namespace(), parent);
        Ok((parent.await?, name))
    }

    /// The inode that a node shows when it has no draft.
    pub(crate) fn inode_of(&self, node: Ino) -> Result<Ino> {
        if is_mutable(node) {
            return self.drafts.nodes.ino(node).ok_or_else(|| stale(node));
        }
        Ok(master_ino(node))
    }

    pub(super) async fn target(&self, node: Ino) -> Result<Target> {
        if is_mutable(node) && self.volume().draft_mode(id(node)).is_some() {
            return Ok(Target::Draft(id(node)));
        }
        let ino = self
            .root
            .cluster_ino(self.namespace(), self.inode_of(node)?);
        Ok(Target::Inode(ino.await?))
    }

    /// Calls `act` for what a node leads to, and again if that was a draft that has ended just then.
    pub(super) async fn with_target<T, F: Future<Output = forebay_client::Result<T>>>(
        &self,
        node: Ino,
        act: impl Fn(Target) -> F,
    ) -> Result<T> {
        let target = self.target(node).await?;
        match act(target).await {
            Err(error) if error.code == Code::Stale && matches!(target, Target::Draft(_)) => {
                Ok(act(self.target(node).await?).await?)
            }
            done => Ok(done?),
        }
    }

    /// The node id under which the kernel gets to know an inode now.
    pub(crate) fn node_of(&self, attr: &Attr) -> Ino {
        let nodes = &self.drafts.nodes;
        if is_mutable(attr.ino) || is_link(attr.ino) {
            attr.ino
        } else if attr.kind != FileKind::File || !self.is_writable() || self.shows_inode(attr) {
            self.inodes().number(attr.ino)
        } else if self.writing.as_ref().is_some_and(|it| it.has_snapshots) {
            let claimed = nodes.claimed(attr.ino);
            claimed.unwrap_or_else(|| self.inodes().number(attr.ino))
        } else {
            nodes.node(attr.ino)
        }
    }

    /// The other node id under which the kernel may know an inode.
    pub(crate) fn mutable_node(&self, ino: Ino) -> Option<Ino> {
        self.is_writable().then(|| self.drafts.nodes.peek(ino))
    }

    /// A name in a directory.
    pub async fn lookup(&self, parent: Ino, name: &[u8]) -> Result<Leased<Option<Found>>> {
        let name = name_of(name)?;
        self.look_at(parent, |parent| self.lookup_at(parent, &name))
            .await
    }

    async fn lookup_at(
        &self,
        parent: Leased<Location>,
        name: &Name,
    ) -> Result<Leased<Option<Found>>> {
        let Location::At(dir) = parent.value else {
            return Ok(Leased {
                value: None,
                valid: parent.valid,
            });
        };
        let is_fresh = self.follow_writers(dir).await;
        let mut found = self.find(dir, name).await?;
        if is_fresh {
            // The next change there would reach the kernel too late.
            found.valid = Duration::ZERO;
            found.value.iter_mut().for_each(|it| it.is_fresh = true);
        }
        if let Some((writing, file)) = self.writing.as_ref().zip(found.value)
            && file.attr.kind == FileKind::File
        {
            let looked_up = ((dir, name.clone()), file.attr.serial);
            writing.lookups.insert(file.attr.ino, looked_up);
        }
        let valid = found.valid.min(parent.valid);
        Ok(Leased { valid, ..found })
    }

    async fn find(&self, dir: Ino, name: &Name) -> Result<Leased<Option<Found>>> {
        let Leased { value, mut valid } = self.find_entry(dir, name).await?;
        let value = if let Some(Entry { attr, draft }) = value {
            let ino = draft.map_or_else(|| self.node_of(&attr), |draft| Ino(draft.0));
            Some((Attr { ino, ..attr }, draft.is_some()))
        } else {
            let link = links::find(self.volume(), dir, name).await?;
            valid = valid.min(link.valid);
            link.value.map(|attr| (attr, false))
        };
        let value = value.map(|(attr, is_draft)| Found {
            attr,
            is_draft,
            is_fresh: false,
        });
        Ok(Leased { value, valid })
    }

    /// How long the kernel may keep a name of a writable mount that leads to `node`, if that answer is `valid` for so long.
    pub(crate) fn lease_name(
        &self,
        (parent, name): (Ino, &[u8]),
        node: Ino,
        valid: Duration,
    ) -> Duration {
        let Some(writing) = &self.writing else {
            return Duration::ZERO;
        };
        let lease = (writing.leased.lock()).grant((parent, name), valid, Instant::now());
        // A change until now has found no lease to end.
        let is_same = || {
            let found = self.lookup(parent, name).now_or_never()?.ok()?;
            (found.value?.attr.ino == node).then_some(found.valid)
        };
        if lease.is_zero() {
            return lease;
        }
        lease.min(is_same().unwrap_or_default())
    }

    /// Those of the names that a change of `name` concerns for which the kernel may have a lease in a writable mount.
    pub(crate) fn leased<'a>(&self, parent: Ino, name: &'a [u8]) -> Vec<&'a [u8]> {
        let Some(writing) = &self.writing else {
            return Vec::new();
        };
        let leased = writing.leased.lock();
        let now = Instant::now();
        links::names_of(name)
            .filter(|name| leased.may_have((parent, name), now))
            .collect()
    }

    pub(super) fn move_lease(&self, from: (Ino, &[u8]), to: (Ino, &[u8])) {
        if let Some(writing) = &self.writing
            && writing.leased.lock().rename(from, to, Instant::now())
        {
            self.record_lease(to.0, to.1, leased_names::LONGEST);
        }
    }

    /// Records that the kernel gets a lease for a name, or for its absence.
    pub(crate) fn record_lease(&self, parent: Ino, name: &[u8], lease: Duration) {
        if !lease.is_zero() {
            self.granted
                .lock()
                .record(parent, name, lease, Instant::now());
        }
    }

    /// The names that have got a lease since the last call, and may still have it.
    pub(crate) fn take_leased_names(&self) -> NameLog {
        self.granted.lock().take(Instant::now())
    }

    /// Attributes.
    pub async fn getattr(&self, node: Ino) -> Result<Leased<Attr>> {
        if is_mutable(node)
            && let Some(attr) = self.volume().draft_attr(id(node))
        {
            let value = Attr { ino: node, ..attr };
            let valid = Duration::ZERO;
            return Ok(Leased { value, valid });
        }
        self.look_at(self.inode_of(node)?, |at| self.getattr_at(node, at))
            .await
    }

    async fn getattr_at(&self, node: Ino, at: Leased<Location>) -> Result<Leased<Attr>> {
        let Location::At(known) = at.value else {
            return Ok(Leased {
                value: self.empty_root(),
                valid: at.valid,
            });
        };
        let attr = self.volume().attr(Target::Inode(known)).await?;
        if attr.value.ino != known && self.skips_opens() {
            // A program may have it open, and would see its bytes cut to the size of the successor.
            return Err(stale(node));
        }
        let mut shown = Leased {
            value: Attr {
                ino: node,
                ..attr.value
            },
            valid: attr.valid.min(at.valid),
        };
        // The kernel may ask before it has looked the successor up.
        let reads_another = || {
            let serial = attr.value.serial;
            let is_other_file = self.known_serial(node).is_some_and(|own| own != serial);
            (serial == attr.value.ino || is_other_file) && self.inodes().get(node).is_some()
        };
        if attr.value.ino != known
            && let Some(writing) = &self.writing
            && (writing.serials.has_passed_on(attr.value.serial, node) || reads_another())
        {
            // The file was replaced, and the number belongs to its successor.
            let is_first = known == attr.value.serial;
            shown.value.serial = if is_first { node } else { known };
        }
        if self.inodes().shows_another(node, attr.value.ino) {
            // One of the two is older. If the inode is not open, the next open shows the present content.
            self.inodes().forget(node);
            if let Some(open) = self.inodes().get(node) {
                // A reader must see the size of what it reads.
                self.vfs.follow(open.handle()).await;
                shown.value.size = open.handle().size();
                shown.valid = Duration::ZERO;
            }
        }
        Ok(shown)
    }

    /// `st_ino` of the node id in `attr.ino`, and whether it stays that.
    pub fn st_ino(&self, attr: &Attr) -> (Ino, bool) {
        // The kernel finds the listener of a socket by that number, so it must not change with each answer.
        let is_socket = attr.special == Some(Special::Socket);
        // Stored records may have no number for a new file.
        let has_serial = !is_socket && attr.ino != Ino::ROOT && attr.serial != Ino(0);
        let Some(writing) = self.writing.as_ref().filter(|_| has_serial) else {
            return (attr.ino, true);
        };
        if let Some(kept) = writing.serials.kept(attr.serial) {
            return (kept, true);
        }
        if attr.kind != FileKind::File || attr.serial == attr.ino {
            return (attr.serial, true);
        }
        let size_read = |old| match self.drafts.reader(old) {
            Some(draft) => self.drafts.writer(old).is_none().then(|| draft.size()),
            None if self.inodes().is_open(old) => Some(self.inodes().get(old)?.handle().size()),
            None => None,
        };
        let shown = (writing.serials).show((attr.ino, attr.serial, attr.size), size_read);
        (shown, shown == attr.serial)
    }
}
