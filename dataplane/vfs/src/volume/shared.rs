//! What the parts of a volume share.

use super::{holder::Holder, new_directories::NewDirectories, quota::Quotas};
use crate::{
    draft::{Context, DirectoryTimes, DraftId, Drafts, Held, Observer, Place, RecentContents},
    namespace::Namespace,
    vfs::Vfs,
};
use forebay_client::LockSession;
use forebay_concurrency::Locks;
use forebay_types::{Ino, MountId};
use parking_lot::Mutex;
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;

/// The tree as one front end sees and changes it; see the [module](super). Cheap to clone.
#[derive(Clone)]
pub struct Volume {
    pub(super) context: Arc<Context>,
    pub(super) drafts: Arc<Drafts>,
    /// Held while a writer opens a file, or saves it at its end.
    pub(super) openings: Arc<Locks<DraftId>>,
    /// Exclusive while a name is taken from its file, and shared while that is opened for writing.
    pub(super) naming: Arc<Locks<Place>>,
    pub(super) new_directories: Arc<NewDirectories>,
    pub(super) quotas: Quotas,
    pub(super) holder: Arc<Holder>,
    /// The directory and mount of the last new file.
    pub(super) last_created: Arc<Mutex<Option<(Ino, MountId)>>>,
    /// Held while a request of a lock owner is handled.
    pub(super) owners: Arc<Locks<u64>>,
}

impl Volume {
    /// Without `locks`, a name is exclusive between nodes only once it is published. Must be called within a runtime.
    pub fn new(
        vfs: Arc<Vfs>,
        locks: Option<LockSession>,
        observer: Option<Weak<dyn Observer>>,
    ) -> Volume {
        let drafts = Arc::<Drafts>::default();
        let quotas = Quotas::new(vfs.namespace().clone(), drafts.clone());
        let context = Arc::new(Context {
            vfs,
            observer,
            locks: locks.map(Held::new),
            drafts: Arc::downgrade(&drafts),
            names: drafts.names.clone(),
            recent: RecentContents::default(),
            times: DirectoryTimes::default(),
            runtime: Handle::current(),
        });
        Volume {
            context,
            drafts,
            openings: Arc::default(),
            naming: Arc::default(),
            new_directories: Arc::default(),
            quotas,
            last_created: Arc::default(),
            holder: Arc::new(Holder::new(None)),
            owners: Arc::default(),
        }
    }

    /// Continues the write leases of predecessors with the same random `seed`. Its user has to resume all their drafts.
    #[must_use]
    pub fn with_leases_of(self, seed: u64) -> Volume {
        Volume {
            holder: Arc::new(Holder::new(Some(seed))),
            ..self
        }
    }

    pub(super) fn vfs(&self) -> &Arc<Vfs> {
        &self.context.vfs
    }

    pub(super) fn namespace(&self) -> &Namespace {
        self.vfs().namespace()
    }

    /// Publishes files that stay open, holds the write leases, and hands locked files over. Never ends.
    pub async fn run(&self) {
        tokio::join!(
            self.publish_in_time(),
            self.hold_leases(),
            self.save_live(),
            self.hand_over_in_time()
        );
    }
}
