//! The jobs that make under stores follow the renames of large directories (`docs/internals/writing.md`).

use super::table::{Job, Jobs, Kind, Spec, Work};
use crate::{change::Renamer, error::Result};
use forebay_types::Ino;
use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// Lets the answer reach the program before the job takes the processors.
const HEAD_START: Duration = Duration::from_millis(20);
/// How often the table of renames is read without a notification.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// The job of one rename.
struct Following {
    renamer: Renamer,
    dir: Ino,
    /// A cancellation waits for its turn.
    gives_way: AtomicBool,
}

impl Following {
    /// Reports the progress after a step. Fails if the rename is to be undone.
    fn check(&self, job: &Job) -> Result<()> {
        let Some(rename) = self.renamer.rename_of(self.dir) else {
            return Ok(());
        };
        job.update(|progress| {
            (progress.files_total, progress.files_done) = (rename.copied, rename.deleted);
            progress.listed = rename.is_switched;
        });
        if self.gives_way.load(Relaxed) && !rename.is_switched {
            return Err(job.cancellation());
        }
        Ok(())
    }
}

impl Work for Following {
    async fn run(&self, job: &Job) -> Result<()> {
        sleep(HEAD_START).await;
        self.renamer.attempt(self.dir, &|| self.check(job)).await
    }

    async fn cancel(&self, _: &Job) -> Result<()> {
        self.gives_way.store(true, Relaxed);
        let undone = self.renamer.undo(self.dir, None).await;
        self.gives_way.store(false, Relaxed);
        undone.map(drop)
    }
}

/// Gives every rename a job. Never ends.
pub(crate) async fn run(renamer: Renamer, jobs: Jobs) {
    loop {
        for (dir, rename) in renamer.meta.renames() {
            let mount = renamer.mounts.path(rename.mount).unwrap_or_default();
            let top = mount.trim_end_matches('/').as_bytes();
            let path =
                |prefix: &[u8]| [top, b"/", prefix.strip_suffix(b"/").unwrap_or(prefix)].concat();
            let spec = Spec {
                kind: Kind::Rename,
                name: dir.to_string(),
                revision: rename.since_ns.to_string(),
                subject: [path(&rename.from), path(&rename.to)]
                    .join(&b" to "[..])
                    .into(),
                lease: None,
            };
            jobs.ensure(spec, || Following {
                renamer: renamer.clone(),
                dir,
                gives_way: AtomicBool::new(false),
            });
        }
        // A proposal may take effect although it has failed.
        let _ = timeout(SWEEP_INTERVAL, renamer.begun.notified()).await;
    }
}
