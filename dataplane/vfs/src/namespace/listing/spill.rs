//! Files without a name for listings that do not fit into memory: on a tier of the node's worker, or else in `TMPDIR`.

use forebay_client::{Error, LocalWriter, Reservation, Result};
use forebay_types::{Code, MountId};
use parking_lot::Mutex;
use rustix::fs::fstatfs;
use std::{
    fmt::Display,
    fs::File,
    os::unix::fs::FileExt as _,
    sync::{Arc, Weak},
};
use tokio::task::spawn_blocking;

const TMPFS_MAGIC: u64 = 0x0102_1994;

/// The connections of all volumes to the worker.
#[derive(Default)]
pub(in crate::namespace) struct Spills(Mutex<Vec<Weak<dyn LocalWriter>>>);

pub(in crate::namespace) struct Spill {
    pub(super) file: Arc<File>,
    pub(super) length: u64,
    worker: Option<Arc<dyn LocalWriter>>,
}

fn no_room(why: impl Display) -> Error {
    Error::new(Code::NoSpace, why.to_string())
}

impl Spills {
    pub(in crate::namespace) fn add(&self, worker: &Arc<dyn LocalWriter>) {
        let mut all = self.0.lock();
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(worker));
    }

    /// `may_use_disk` is for `TMPDIR`. The worker knows which media a mount may use.
    pub(in crate::namespace) async fn create(
        &self,
        mount: MountId,
        may_use_disk: bool,
    ) -> Result<Spill> {
        let worker = self
            .0
            .lock()
            .iter()
            .find_map(Weak::upgrade)
            .filter(|_| mount.0 != 0);
        if let Some(own) = &worker
            && let Ok(file) = own.create_spill(mount).await
        {
            return Ok(Spill {
                file: Arc::new(file),
                length: 0,
                worker,
            });
        }
        // A file in memory would count against the limit of this process.
        let is_on_disk =
            |file: &File| fstatfs(file).is_ok_and(|it| it.f_type as u64 != TMPFS_MAGIC);
        let file = may_use_disk
            .then(tempfile::tempfile)
            .and_then(std::result::Result::ok)
            .filter(is_on_disk);
        let file =
            file.ok_or_else(|| no_room("neither a worker on this node nor TMPDIR can take it"))?;
        Ok(Spill {
            file: Arc::new(file),
            length: 0,
            worker: None,
        })
    }
}

impl Spill {
    pub(super) async fn append(&mut self, bytes: Vec<u8>) -> Result<()> {
        let file = self.file.clone();
        let start = self.length;
        let end = self.length + bytes.len() as u64;
        if let Some(worker) = &self.worker {
            worker
                .reserve(
                    file.clone(),
                    Reservation {
                        range: start..end,
                        ahead: 0,
                    },
                )
                .await?;
        }
        spawn_blocking(move || file.write_all_at(&bytes, start))
            .await
            .map_err(no_room)?
            .map_err(no_room)?;
        self.length = end;
        Ok(())
    }
}
