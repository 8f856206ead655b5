//! The mount table with its open under stores.

use crate::{
    error::{Error, Result},
    ports::{Journal, Levels},
};
use fixed::Commit;
use forebay_meta::{Command, Meta, Mount, Reply, Usage};
use forebay_proto::v1::mount_request::Before;
use forebay_types::{
    Code, MountId, MountSpec, Name, Side, SyncPolicy, mount_option::COMMIT, policy::is_within,
};
use forebay_ufs::{Meter, SecondariesInUse, UnderStore, commit_of, on_disk, sync_timeout};
use forebay_ufs_spec::option_above;
use futures::future::join_all;
use opening::{open_stores, timed_out};
use parking_lot::Mutex;
use probe::probe;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

mod access;
mod fixed;
mod health;
mod identity;
mod opening;
mod probe;

pub use health::Health;
pub use opening::{Unreachable, open};

/// Opens the under store of a mount; tests provide their own.
pub type OpenUnderStore =
    Arc<dyn Fn(&MountSpec) -> forebay_ufs::Result<Arc<dyn UnderStore>> + Send + Sync>;

/// Timeout of the probe of an under store before it is mounted.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a delayed mount of the configuration is tried again.
const DELAYED_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A mount whose under store was probed.
#[derive(Clone)]
pub struct Opened {
    spec: MountSpec,
    /// `None` for a scratch mount.
    store: Option<Arc<dyn UnderStore>>,
    reachable: bool,
}

/// The under stores are opened when they are first needed, because another master may have created the mount.
pub struct Mounts {
    meta: Arc<Meta>,
    pub requests: Meter,
    pub secondaries: SecondariesInUse,
    /// Notified when a mount was made or changed.
    pub(crate) changed: Notify,
    open: OpenUnderStore,
    /// There is one master. Several may have different endpoints in their environments.
    is_alone: bool,
    stores: Mutex<BTreeMap<MountId, OpenStore>>,
    checked: Mutex<BTreeMap<MountId, health::Checked>>,
}

/// A store with the settings that it was opened with.
type OpenStore = (Arc<MountSpec>, Arc<dyn UnderStore>);

impl Mounts {
    pub fn new(meta: Arc<Meta>, open: OpenUnderStore, is_alone: bool) -> Mounts {
        Mounts {
            meta,
            open,
            is_alone,
            requests: Meter::default(),
            changed: Notify::new(),
            secondaries: SecondariesInUse::default(),
            stores: Mutex::default(),
            checked: Mutex::default(),
        }
    }

    /// Makes the mounts that come from the configuration agree with it; others stay. Returns those for
    /// [`Mounts::configure_later`]: they need a higher feature level or a commit, or replace another store and are unreachable.
    pub async fn reconcile(
        &self,
        journal: &dyn Journal,
        opened: Vec<Opened>,
    ) -> Result<Vec<Opened>> {
        let have = self.meta.mounts();
        let (delayed, opened): (Vec<Opened>, Vec<Opened>) = opened.into_iter().partition(|m| {
            !m.reachable && (replaces(&have, &m.spec) || self.changes_service(&m.spec))
                || option_above(&m.spec, self.meta.level()).is_some()
                || fixed::commit(&m.spec, self.spec_at(&m.spec.path).as_deref(), "")
                    == Commit::Unknown
        });
        let wanted = delayed.iter().chain(&opened).map(|m| m.spec.clone());
        let wanted: Vec<MountSpec> = wanted.collect();
        let obsolete = obsolete(&have, &wanted);
        for (id, mount) in &have {
            let successor = wanted.iter().find(|spec| spec.path == mount.spec.path);
            if obsolete.contains(id)
                || successor.is_some_and(|spec| {
                    !spec.has_store(&mount.spec.uri) || !spec.is_writable() && !spec.is_scratch()
                })
            {
                self.require_dispensable(*id, &mount.spec)?;
            }
        }
        for mount in obsolete {
            journal.propose(Command::Unmount { mount }).await?;
        }
        let mut present = self.meta.mounts();
        for (_, moved) in present.extract_if(.., |(_, it)| self.changes_service(&it.spec)) {
            if !moved.configured {
                self.put(journal, (*moved.spec).clone(), false, true)
                    .await?;
            }
        }
        for spec in missing(&present, &wanted) {
            if let Some(mount) = opened.iter().find(|m| m.spec == spec) {
                self.configure(
                    journal,
                    self.with_commit(spec, mount.store.as_deref(), "").await?,
                )
                .await?;
            }
        }
        for Opened {
            spec,
            store,
            reachable,
        } in opened
        {
            self.keep(&spec, store)?;
            if let Some((id, _)) = self.at(&spec.path).filter(|_| !reachable) {
                self.suspect(id);
            }
        }
        self.record_services(journal).await?;
        Ok(delayed)
    }

    /// Fails if something would be lost because the configuration no longer has a mount, or no longer writes to it.
    fn require_dispensable(&self, id: MountId, spec: &MountSpec) -> Result<()> {
        let (reason, remedy) =
            if spec.is_scratch() && self.meta.usage(id).is_some_and(|usage| usage.files > 0) {
                ("has files that exist nowhere else", "delete them")
            } else if self
                .meta
                .renames()
                .iter()
                .any(|(_, rename)| rename.mount == id)
            {
                ("has not finished renaming a directory", "wait for that")
            } else if self.meta.outbox(id, b"")?.iter().any(|(_, row)| {
                row.wanted == forebay_meta::Wanted::Nothing || row.wanted.copied_key().is_some()
            }) {
                (
                    "has removals or renames that its store lacks",
                    "wait for them",
                )
            } else {
                return Ok(());
            };
        let MountSpec { uri, path, .. } = spec;
        let text = format!(
            "the mount of {uri} at {path} {reason}: start with it as before and {remedy}, or use another data directory"
        );
        Err(Error::new(Code::NotEmpty, text))
    }

    /// Mounts each store as soon as it is reachable and the cluster allows its options. Until then, what was mounted
    /// at its path is read.
    pub async fn configure_later(
        &self,
        journal: &dyn Journal,
        levels: &dyn Levels,
        delayed: Vec<Opened>,
    ) {
        join_all(delayed.into_iter().map(async |Opened { spec, store, .. }| {
            let Some(store) = store else { return };
            let attempt = async || {
                let probed = timeout(PROBE_TIMEOUT, probe(&spec, &*store, true)).await;
                probed.unwrap_or_else(|_| Err(timed_out(PROBE_TIMEOUT)))?;
                let fixed = self.with_commit(spec.clone(), Some(&*store), "").await?;
                self.admit(levels, &fixed).await?;
                self.configure(journal, fixed).await?;
                self.keep(&spec, Some(store.clone()))
            };
            while let Err(why) = attempt().await {
                tracing::warn!(%why, path = spec.path, uri = spec.uri, "cannot mount the new store yet: the old one stays mounted");
                sleep(DELAYED_RETRY_INTERVAL).await;
            }
        }))
        .await;
    }

    /// Raises the feature level as far as the options of a mount need it.
    async fn admit(&self, levels: &dyn Levels, spec: &MountSpec) -> Result<()> {
        let Some(option) = option_above(spec, self.meta.level()) else {
            return Ok(());
        };
        let raised = levels.raise(option.level).await;
        raised.map_err(|error| error.context(format!("cannot use the option {} yet", option.key)))
    }

    async fn configure(&self, journal: &dyn Journal, spec: MountSpec) -> Result<()> {
        let what = format!("cannot mount {} at {}", spec.uri, spec.path);
        // A configuration does not say whether its name is new, unless that replaces the name of a lost list.
        let is_lost = |(id, old): (MountId, Mount)| {
            old.spec.frozen().is_some() && self.meta.freeze(id).is_none()
        };
        let may_freeze = self.meta.loss().is_none()
            || self.meta.era()?.is_none_or(|era| era.is_released)
            || self.at(&spec.path).is_some_and(is_lost);
        self.put(journal, spec, true, may_freeze)
            .await
            .map(|_| self.changed.notify_one())
            .map_err(|e| e.context(what))
    }

    fn spec_at(&self, path: &str) -> Option<Arc<MountSpec>> {
        Some(self.at(path)?.1.spec)
    }

    /// Gives the mount of a repository its commit.
    async fn with_commit(
        &self,
        mut spec: MountSpec,
        store: Option<&dyn UnderStore>,
        remembered: &str,
    ) -> Result<MountSpec> {
        let commit = match (
            fixed::commit(&spec, self.spec_at(&spec.path).as_deref(), remembered),
            store,
        ) {
            (Commit::Known(commit), _) => Some(commit),
            (Commit::Unknown, Some(store)) => commit_of(store).await?,
            _ => None,
        };
        spec.options
            .extend(commit.map(|commit| (COMMIT.to_owned(), commit)));
        Ok(spec)
    }

    /// The command that mounts `spec`. A mount that gains or loses a secondary store keeps its inodes.
    fn command(&self, spec: MountSpec, configured: bool, may_freeze: bool) -> Result<Command> {
        if let Some(old) = self.spec_at(&spec.path) {
            fixed::require_same_claim(&spec, &old)?;
        }
        if may_freeze && fixed::freezes(&spec, self.spec_at(&spec.path).as_deref()) {
            return Ok(Command::Freeze { spec, configured });
        }
        let old = self.at(&spec.path).filter(|(_, old)| {
            spec.has_store(&old.spec.uri) && old.spec.secondary() != spec.secondary()
        });
        let Some((_, old)) = old else {
            return Ok(Command::Mount { spec, configured });
        };
        if old.spec.uri != spec.uri && old.spec.secondary().is_some() {
            let text = "the mount has a secondary store, whose outdated versions could reappear: finish with move_to=primary, and remove it first";
            return Err(Error::new(Code::InvalidArgument, text));
        }

        Ok(Command::SetStores { spec, configured })
    }

    /// Mounts a store on request, once it was probed. Another store at the path is replaced.
    pub async fn mount(
        &self,
        journal: &dyn Journal,
        levels: &dyn Levels,
        spec: MountSpec,
        before: &Before,
    ) -> Result<MountId> {
        fixed::check(&spec)?;
        if let Err(why) = check_path(&spec.path) {
            let text = format!("invalid mount path '{}': {why}", spec.path);
            return Err(Error::new(Code::InvalidArgument, text));
        }
        if let Some((id, mount)) = self.at(&spec.path)
            && mount.configured
        {
            return if *mount.spec == spec {
                Ok(id)
            } else {
                Err(configured(&spec.path))
            };
        }
        // With a known commit, the branch need no longer exist.
        let spec = self.with_commit(spec, None, &before.commit).await?;
        // The operator repeats its requests, and the check of conditions writes to the store.
        let is_checked = self
            .at(&spec.path)
            .is_some_and(|(_, old)| old.spec.same_store(&spec));
        let specs = std::slice::from_ref(&spec);
        let unreachable = Unreachable::fail_unless_resolved(spec.commit().is_some());
        let opened = open_stores(specs, &self.open, unreachable, !is_checked).await?;
        for Opened { spec, store, .. } in opened {
            self.require_objects(&spec, store.as_deref()).await?;
            // After the probe: a mount that fails anyway must not end the time in which a rollback works.
            let fixed = self
                .with_commit(spec.clone(), store.as_deref(), &before.commit)
                .await?;
            self.admit(levels, &fixed).await?;
            let may_freeze = !before.was_frozen || self.changes_service(&fixed);
            if let Reply::Mount(id) = self.put(journal, fixed, false, may_freeze).await? {
                self.keep(&spec, store)?;
                // A failure is retried and logged by `follow_access`.
                let _ = self.update_access(journal, levels, id).await;
                self.changed.notify_one();
                return Ok(id);
            }
        }
        Err(Error::new(Code::Internal, "the journal returned no mount"))
    }

    /// Removes a mount that was created on request.
    pub async fn unmount(&self, journal: &dyn Journal, path: &str) -> Result<()> {
        let (mount, row) = self.at(path).ok_or_else(|| nothing_at(path))?;
        if row.configured {
            return Err(configured(path));
        }
        journal.propose(Command::Unmount { mount }).await?;
        self.stores.lock().remove(&mount);
        self.forget_health(mount);
        Ok(())
    }

    /// The under store of a mount.
    pub fn store(&self, id: MountId) -> Result<Arc<dyn UnderStore>> {
        // First, so that the store of an older row never replaces that of a newer one.
        let mut stores = self.stores.lock();
        let row = self.meta.mount(id).ok_or_else(|| {
            let text = format!("mount {id} is no longer in the mount table");
            Error::new(Code::NotFound, text)
        })?;
        if row.spec.is_scratch() {
            let text = format!("the mount at {} has no under store", row.spec.path);
            return Err(Error::new(Code::Unsupported, text));
        }
        if let Some((spec, store)) = stores.get(&id)
            && spec.same_store(&row.spec)
        {
            return Ok(store.clone());
        }
        let store = (self.open)(&row.spec)?;
        self.adopt(id, &row.spec, &store)?;
        stores.retain(|id, _| self.meta.mount(*id).is_some());
        stores.insert(id, (row.spec, store.clone()));
        self.forget_health(id);
        Ok(store)
    }

    /// One store of a mount. To be looked up each time, because credentials are renewed during long work.
    pub(crate) fn side(&self, mount: MountId, side: Side) -> Result<Arc<dyn UnderStore>> {
        let store = self.store(mount)?;
        let gone = || Error::new(Code::Cancelled, "the mount has lost its secondary store");
        store
            .side(side)
            .or((side == Side::Primary).then_some(&store))
            .cloned()
            .ok_or_else(gone)
    }

    /// Tells a store that was just opened which file system held its data before, and watches its use.
    fn adopt(&self, id: MountId, spec: &MountSpec, store: &Arc<dyn UnderStore>) -> Result<()> {
        if let Some(file_system) = self.meta.file_system(id)? {
            on_disk::expect_file_system(&**store, &file_system);
        }
        self.requests.watch(id, store);
        self.secondaries.watch_store(id, spec.secondary(), &**store);
        Ok(())
    }

    /// `None` if there is no such mount, or no under store to compare with.
    pub fn policy(&self, id: Option<MountId>) -> Option<SyncPolicy> {
        let spec = self.meta.mount(id?)?.spec;
        let is_fixed = spec.frozen().or(spec.commit()).is_some();
        (!spec.is_scratch()).then_some(if is_fixed {
            SyncPolicy::Never
        } else {
            spec.sync
        })
    }

    /// Whether clients can change the under store of a mount.
    pub fn is_writable(&self, id: Option<MountId>) -> bool {
        let row = id.and_then(|id| self.meta.mount(id));
        row.is_some_and(|row| row.spec.is_writable())
    }

    /// How long answers wait for an under store that makes no progress.
    pub(crate) fn sync_timeout(&self, id: Option<MountId>) -> Duration {
        let row = id.and_then(|id| self.meta.mount(id));
        row.map_or(Duration::ZERO, |row| sync_timeout(&row.spec.options))
    }

    pub fn path(&self, id: MountId) -> Option<String> {
        Some(self.meta.mount(id)?.spec.path.clone())
    }

    /// The usage of the mounts at and below `path`, or of the one that contains it.
    pub fn usage(&self, path: &str) -> Usage {
        let rows = self.meta.mounts();
        let part_of = |inner: &str, outer: &str| is_within(inner.as_bytes(), outer.as_bytes());
        let mut found: Vec<MountId> = rows
            .iter()
            .filter(|(_, mount)| part_of(&mount.spec.path, path))
            .map(|(id, _)| *id)
            .collect();
        if found.is_empty() {
            let around = rows
                .iter()
                .filter(|(_, mount)| part_of(path, &mount.spec.path));
            let nearest = around.max_by_key(|(_, mount)| mount.spec.path.len());
            found.extend(nearest.map(|(id, _)| *id));
        }
        let mut sum = Usage::default();
        for id in found {
            sum += self.meta.usage(id).unwrap_or_default();
        }
        sum
    }

    /// All mounts, in the order of ids.
    pub fn rows(&self) -> Vec<(MountId, Mount)> {
        self.meta.mounts()
    }

    pub fn at(&self, path: &str) -> Option<(MountId, Mount)> {
        let mut rows = self.meta.mounts().into_iter();
        rows.find(|(_, mount)| mount.spec.path == path)
    }

    /// Keeps the open store of a new mount.
    fn keep(&self, spec: &MountSpec, store: Option<Arc<dyn UnderStore>>) -> Result<()> {
        if let (Some((id, row)), Some(store)) = (self.at(&spec.path), store)
            && *row.spec == *spec
        {
            self.adopt(id, spec, &store)?;
            self.stores.lock().insert(id, (row.spec, store));
            self.forget_health(id);
        }
        Ok(())
    }
}

/// Absolute and normalized: no empty, `.` or `..` segment, no trailing slash but the root's.
pub fn check_path(path: &str) -> std::result::Result<(), String> {
    let rest = path.strip_prefix('/').ok_or("it must start with '/'")?;
    if rest.is_empty() {
        return Ok(());
    }
    if path.ends_with('/') {
        return Err("it must not end in '/'".to_owned());
    }
    for segment in rest.split('/') {
        Name::new(segment.as_bytes().to_vec()).map_err(|e| e.to_string())?;
    }
    Ok(())
}

fn nothing_at(path: &str) -> Error {
    let text = format!("nothing is mounted at '{path}'");
    Error::new(Code::NotFound, text)
}

fn configured(path: &str) -> Error {
    let text =
        format!("the mount at {path} is in the configuration of the masters: change it there");
    Error::new(Code::InvalidArgument, text)
}

/// Whether another store is mounted at the path.
fn replaces(have: &[(MountId, Mount)], wanted: &MountSpec) -> bool {
    have.iter()
        .any(|(_, mount)| mount.spec.path == wanted.path && mount.spec.uri != wanted.uri)
}

/// Mounts to remove, the deepest first: those that are no longer configured, and those that change to or from a scratch
/// mount (another under store replaces the old one without an unmount).
fn obsolete(have: &[(MountId, Mount)], wanted: &[MountSpec]) -> Vec<MountId> {
    let kept = |mount: &Mount| match wanted.iter().find(|w| w.path == mount.spec.path) {
        Some(wanted) => wanted.is_scratch() == mount.spec.is_scratch(),
        None => !mount.configured,
    };
    let mut obsolete: Vec<&(MountId, Mount)> = have.iter().filter(|(_, m)| !kept(m)).collect();
    obsolete.sort_by(|(_, a), (_, b)| b.spec.path.cmp(&a.spec.path));
    obsolete.into_iter().map(|(id, _)| *id).collect()
}

/// Mounts to create or change, the outermost first.
fn missing(have: &[(MountId, Mount)], wanted: &[MountSpec]) -> Vec<MountSpec> {
    let there = |wanted: &&MountSpec| {
        have.iter()
            .any(|(_, mount)| mount.configured && *mount.spec == **wanted)
    };
    let mut missing: Vec<MountSpec> = wanted.iter().filter(|w| !there(w)).cloned().collect();
    missing.sort_by(|a, b| a.path.cmp(&b.path));
    missing
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(path: &str, uri: &str) -> MountSpec {
        let sync = SyncPolicy::Never;
        MountSpec {
            path: path.into(),
            uri: uri.into(),
            options: BTreeMap::new(),
            sync,
            credentials: None,
        }
    }

    fn row(id: u32, configured: bool, path: &str, uri: &str) -> (MountId, Mount) {
        let spec = Arc::new(spec(path, uri));
        (MountId(id), Mount { spec, configured })
    }

    #[test]
    fn obsolete_mounts_are_removed_deepest_first() {
        let have = [
            row(1, true, "/", "a:"),
            row(2, true, "/x", "b:"),
            row(3, true, "/x/y", "c:"),
            row(4, false, "/asked", "d:"),
            row(5, true, "/s", MountSpec::SCRATCH),
        ];
        let wanted = [spec("/", "a:"), spec("/x", "other:"), spec("/s", "e:")];
        assert_eq!(obsolete(&have, &wanted), [MountId(3), MountId(5)]);
        assert!(replaces(&have, &wanted[1]) && !replaces(&have, &wanted[0]));
        assert_eq!(
            obsolete(&have[..4], &[]),
            [MountId(3), MountId(2), MountId(1)]
        );
        assert_eq!(obsolete(&have[3..4], &[spec("/asked", "e:")]), []);
    }

    #[test]
    fn new_and_changed_mounts_are_created_outermost_first() {
        let have = [row(1, true, "/x", "b:"), row(2, false, "/asked", "d:")];
        let changed = MountSpec {
            sync: SyncPolicy::Always,
            ..spec("/x", "b:")
        };
        let wanted = [spec("/x/y", "c:"), changed.clone(), spec("/", "a:")];
        assert_eq!(
            missing(&have, &wanted),
            [spec("/", "a:"), changed, spec("/x/y", "c:")]
        );
        assert_eq!(missing(&have, &[spec("/x", "b:")]), []);
        let asked = spec("/asked", "d:");
        assert_eq!(missing(&have, std::slice::from_ref(&asked)), [asked]);
    }
}
