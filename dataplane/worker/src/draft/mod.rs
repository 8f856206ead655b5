//! The files on the tiers that are written on this node: drafts, spools and replicas.

pub(crate) mod bases;
mod buffer;
mod lost_mounts;
mod space;

use crate::leaving::Intake;
use crate::source::{Sources, mounted_store::MountedStore};
use bases::Bases;
use buffer::Buffers;
use bytes::Bytes;
use forebay_cache::Store;
use forebay_client::{Error, Result, disk::Disk};
use forebay_types::{Code, FileRef, MountId, error::chain};
use lost_mounts::LostMounts;
use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, sync::Arc, time::Duration};
use tokio::time::timeout;

/// How long writing waits for masters that are restarted together with this worker.
const MASTERS: Duration = Duration::from_mins(1);

/// Creates and reads them, and knows the mounts that they are for.
pub(crate) struct Drafts {
    pub(crate) store: Arc<Store>,
    pub(crate) sources: Arc<Sources>,
    pub(crate) disk: Disk,
    pub(crate) buffers: Buffers,
    pub(crate) lost_mounts: LostMounts,
    pub(crate) bases: Bases,
    pub(crate) intake: Intake,
    pub(crate) held: Arc<parking_lot::Mutex<crate::dirty::table::Table>>,
}

impl Drafts {
    pub(crate) fn new(store: Arc<Store>, sources: Arc<Sources>, disk: Disk) -> Drafts {
        Drafts {
            store,
            sources,
            disk,
            buffers: Buffers::default(),
            lost_mounts: LostMounts::default(),
            bases: Bases::default(),
            intake: Intake::default(),
            held: Arc::default(),
        }
    }

    /// A mount that a client writes to. After a restart, this worker knows it as soon as a master answers.
    pub(crate) async fn written(&self, mount: MountId) -> Result<Arc<MountedStore>> {
        let known = async {
            loop {
                match self.sources.mounted(self.present(mount)).await {
                    Err(error) if error.code == Code::NotFound => {}
                    known => return known,
                }
            }
        };
        let unknown = |_| {
            if self.sources.view().topology.cluster.is_empty() {
                Error::new(
                    Code::Unavailable,
                    format!("mount {mount} is unknown, because no master answers"),
                )
            } else {
                Error::new(Code::NotFound, format!("mount {mount} was unmounted"))
            }
        };
        timeout(MASTERS, known).await.map_err(unknown)?
    }

    /// The present number of a mount. At another path, the same URI may be the bucket of another tenant.
    pub(crate) fn writable_mount(&self, uri: &str, service: &str, path: &str) -> Option<MountId> {
        self.sources.view().mounts.iter().find_map(|(id, mounted)| {
            let spec = mounted.spec();
            (mounted.has_store(uri, service) && spec.path == path && spec.is_writable())
                .then_some(*id)
        })
    }

    /// The mount itself, or the one that replaces it since the masters lost it.
    pub(crate) fn present(&self, mount: MountId) -> MountId {
        let lost = self.lost_mounts.get(mount);
        lost.and_then(|(store, path)| self.writable_mount(&store.uri, &store.service, &path))
            .unwrap_or(mount)
    }

    /// Creates a file without a name for content of a mount that clients can change.
    pub(crate) async fn create_draft(&self, mount: MountId) -> Result<File> {
        let mounted = self.written(mount).await?;
        let mount = self.present(mount);
        if !mounted.spec().is_writable() && !mounted.spec().is_scratch() {
            let path = &mounted.spec().path;
            let text = format!("{path} is mounted read-only: mount it with write=through");
            return Err(Error::new(Code::ReadOnly, text));
        }
        let store = self.store.clone();
        let created = self.disk.run(move || store.create_draft(mount)).await;
        if !mounted.spec().is_scratch() {
            self.prepare_draft(mount);
        }
        created.map_err(|error| Error::new(error.code(), chain(&error)))
    }

    pub(crate) fn prepare_draft(&self, mount: MountId) {
        let store = self.store.clone();
        self.disk.start(move || store.prepare_draft(mount));
    }

    /// Makes what was written a cached file; see [`Store::adopt`].
    pub(crate) async fn adopt(
        &self,
        content: Arc<File>,
        file: &FileRef,
        checksums: Vec<u32>,
    ) -> Result<()> {
        let store = self.store.clone();
        let file = file.clone();
        let adopted = self
            .disk
            .sized(file.size(), move || {
                store.adopt(&content, &file, checksums, crate::clock::now_s())
            })
            .await;
        adopted.map_err(|error| Error::new(error.code(), chain(&error)))
    }

    pub(crate) async fn part(&self, content: &Arc<File>, range: Range<u64>) -> Result<Bytes> {
        let content = content.clone();
        let mut buffer = self.buffers.take(range.end - range.start);
        let read = self.disk.sized(range.end - range.start, move || {
            content.read_exact_at(&mut buffer.bytes, range.start)?;
            Ok(Bytes::from_owner(buffer))
        });
        read.await.map_err(|error| unreadable(&error))
    }
}

pub(crate) fn size(content: &File) -> Result<u64> {
    let metadata = content.metadata().map_err(|error| unreadable(&error))?;
    Ok(metadata.len())
}

pub(crate) fn unreadable(error: &io::Error) -> Error {
    let text = format!("cannot read what was written on this node: {error}");
    Error::new(Code::Internal, text)
}
