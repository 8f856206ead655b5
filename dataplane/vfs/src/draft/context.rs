//! What all drafts of a volume share.

use super::{directory_times::DirectoryTimes, held::Held, name_index::NameIndex, table::Drafts};
use crate::{namespace::Writer, vfs::Vfs};
use async_trait::async_trait;
use forebay_client::{
    Error, LocalWorker, Result,
    call::after_renames,
    session::{Author, Permit},
};
use forebay_types::{Attr, Code, FileKind, Ino, LockSet, Name, Op};
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;

/// A name in a directory.
pub type Place = (Ino, Name);

/// Identifies a draft within its volume. The front end chooses it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DraftId(pub u64);

/// A front end that keeps state of its own about the files of a volume.
#[async_trait]
pub trait Observer: Send + Sync {
    /// A draft has changed or ended. No program learns of that before this returns, so it is the moment to write down a
    /// [`Snapshot`](crate::Snapshot) for a successor of the process.
    async fn changed(&self, id: DraftId);

    /// The masters know the file of a draft as `ino` now.
    fn published(&self, id: DraftId, ino: Ino);

    /// What was written to a draft will never be published as the file that was opened.
    fn abandoned(&self, id: DraftId);

    /// The under store is about to lose the content of `ino`. An error puts that off.
    async fn before_replacing(&self, ino: Ino) -> Result<()>;

    /// The locks of programs on a file have changed. A successor of the process needs them.
    fn locks_changed(&self, _before: &LockSet, _after: &LockSet) {}

    /// Returns when a draft has what programs have written through mappings.
    async fn collect_writes(&self, _id: DraftId) {}

    /// The drafts that a process may be writing.
    fn written_by(&self, _process: u32) -> Vec<DraftId> {
        Vec::new()
    }
}

pub(crate) struct Context {
    pub(crate) vfs: Arc<Vfs>,
    pub(crate) observer: Option<Weak<dyn Observer>>,
    /// Without one, other nodes can create the same name until it is published.
    pub(crate) locks: Option<Held>,
    pub(crate) drafts: Weak<Drafts>,
    pub(crate) names: Arc<NameIndex>,
    pub(crate) recent: super::RecentContents,
    pub(crate) times: DirectoryTimes,
    pub(crate) runtime: Handle,
}

impl Context {
    pub(crate) fn worker(&self) -> Result<&Arc<dyn LocalWorker>> {
        let none = || Error::new(Code::ReadOnly, "writing needs a worker on this node");
        self.vfs.local_worker().ok_or_else(none)
    }

    pub(crate) fn as_writer(&self) -> Writer {
        Writer::Here(std::ptr::from_ref(self).addr())
    }

    /// Applies an operation on names in `dirs`, which the other volumes of this process then see at their next `open`.
    pub(crate) async fn apply(
        &self,
        dirs: &[Ino],
        op: Op,
        author: Author,
        permit: Permit<'_>,
    ) -> Result<Option<Attr>> {
        let is_rename = matches!(op, Op::Rename { .. });
        let may_move = matches!(op, Op::RemoveDir { .. } | Op::Exchange { .. });
        let namespace = self.vfs.namespace();
        let applied = namespace.apply_as(op, author, permit).await?;
        let is_of_file = applied.is_some_and(|attr| attr.kind == FileKind::File);
        let is_move = may_move || is_rename && !is_of_file;
        for dir in dirs {
            namespace.give_notice(self.as_writer(), *dir, is_move);
        }
        Ok(applied)
    }

    pub(crate) fn observer(&self) -> Option<Arc<dyn Observer>> {
        self.observer.as_ref()?.upgrade()
    }

    /// Whether the front end has ended, and may have left its drafts to a successor.
    pub(crate) fn is_detached(&self) -> bool {
        self.observer.is_some() && self.observer().is_none()
    }

    pub(crate) async fn before_replacing(&self, ino: Ino) -> Result<()> {
        match self.observer().filter(|_| ino != Ino(0)) {
            Some(observer) => observer.before_replacing(ino).await,
            None => Ok(()),
        }
    }

    pub(crate) fn written_by(&self, process: u32) -> Vec<DraftId> {
        let observer = self.observer();
        observer.map_or_else(Vec::new, |it| it.written_by(process))
    }

    /// As [`Context::check_locks`], but waits through a short outage of the masters.
    pub(crate) async fn await_locks(&self, dir: Ino) -> Result<()> {
        match (self.check_locks(dir), &self.locks) {
            (Err(error), Some(locks)) if error.code.is_transient() => {
                // Boxed, because it would enlarge the future of every write.
                Box::pin(self.vfs.outlast(dir, || locks.session.renew())).await?;
                locks.check(dir)
            }
            (checked, _) => checked,
        }
    }

    /// Fails while this node must not change the files of a directory, because it may have lost a lock there.
    pub(crate) fn check_locks(&self, dir: Ino) -> Result<()> {
        self.locks.as_ref().map_or(Ok(()), |locks| locks.check(dir))
    }

    /// Keeps other nodes from creating a name. `AlreadyExists`: one was faster. `None`: the cluster has no claims.
    pub(crate) async fn claim(self: &Arc<Self>, place: &Place) -> Result<Option<Claim>> {
        let Some(locks) = &self.locks else {
            return Ok(None);
        };
        // First, because the masters may grant it although the caller gives up.
        let claim = Claim(Some((self.clone(), place.clone())));
        match after_renames(|| locks.session.claim(place.0, &place.1)).await {
            Ok(()) => Ok(Some(claim)),
            Err(error) => {
                if error.code == Code::AlreadyExists {
                    claim.keep();
                }
                Err(error)
            }
        }
    }

    pub(crate) async fn unclaim(&self, (dir, name): &Place) {
        if let Some(locks) = &self.locks
            && let Err(error) = locks.session.unclaim(*dir, name).await
        {
            tracing::warn!(%error, %name, "other nodes cannot create this name exclusively while this node has other claims");
        }
    }
}

/// The claim of a name that no draft has yet; given up when dropped.
pub(crate) struct Claim(Option<(Arc<Context>, Place)>);

impl Claim {
    /// That of a name whose whole directory is claimed.
    pub(crate) const OF_DIRECTORY: Claim = Claim(None);

    /// Leaves the claim as it is.
    pub(crate) fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Some((context, place)) = self.0.take() {
            let runtime = context.runtime.clone();
            runtime.spawn(async move { context.unclaim(&place).await });
        }
    }
}
