//! Jobs on the directories of provisioned volumes: cloning and deleting (decision 26).
//!
//! They have no state in the journal. The operator repeats its call until a job is done, and a job that starts again skips
//! what is done.

mod copy;
mod delete;

use crate::{
    error::{Error, Result, blocking},
    leader::term::LeaderTerm,
    namespace::tree::{DIR_BATCH, Resolved},
};
use forebay_proto::v1::{VolumeJob, volume_job::Kind};
use forebay_service::audit::Entry;
use forebay_types::{Attr, Code, Ino, Name, policy::is_within};
use forebay_ufs::PART_SIZE;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};

/// How long a call waits for the end of its job.
const PATIENCE: Duration = Duration::from_millis(500);
/// A job or its result is dropped after this time without a call.
const ABANDONED: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(10);
/// Files that a job handles at the same time.
const PARALLEL: usize = 32;

pub(crate) struct VolumeJobs {
    /// By path.
    jobs: Mutex<HashMap<String, Running>>,
    /// Bytes in memory of copies that pass through this process.
    room: Semaphore,
}

/// Dropping it ends the job.
struct Running {
    job: VolumeJob,
    asked: Instant,
    result: watch::Receiver<Option<Result<()>>>,
}

impl Default for VolumeJobs {
    fn default() -> VolumeJobs {
        VolumeJobs {
            jobs: Mutex::default(),
            room: Semaphore::new(4 * PART_SIZE as usize),
        }
    }
}

impl VolumeJobs {
    /// Starts a job unless it runs, and returns whether it is done. A job that has failed is retried, and returns its last error
    /// until it is done.
    pub(crate) async fn run(
        &self,
        term: &Arc<LeaderTerm>,
        who: String,
        job: VolumeJob,
    ) -> Result<bool> {
        let mut result = {
            let mut jobs = self.jobs.lock();
            let same = jobs.remove(&job.path).filter(|running| running.job == job);
            let result =
                same.map_or_else(|| start(term, who, job.clone()), |running| running.result);
            jobs.insert(
                job.path.clone(),
                Running {
                    job,
                    asked: Instant::now(),
                    result: result.clone(),
                },
            );
            result
        };
        let _ = timeout(PATIENCE, result.wait_for(Option::is_some)).await;
        let result = result.borrow().clone().transpose();
        Ok(result?.is_some())
    }

    async fn expire(&self) {
        loop {
            sleep(RETRY).await;
            self.jobs
                .lock()
                .retain(|_, running| running.asked.elapsed() < ABANDONED);
        }
    }
}

fn start(
    term: &Arc<LeaderTerm>,
    who: String,
    job: VolumeJob,
) -> watch::Receiver<Option<Result<()>>> {
    let (done, result) = watch::channel(None);
    let (shutdown, term) = (&term.shutdown, term.clone());
    shutdown.spawn(async move {
        let work = async {
            while let Err(error) = perform(&term, who.clone(), &job).await {
                done.send_replace(Some(Err(error)));
                sleep(RETRY).await;
            }
            done.send_replace(Some(Ok(())));
        };
        tokio::select! {
            () = done.closed() => {}
            _ = async { tokio::join!(work, term.volume_jobs.expire()) } => {}
        }
    });
    result
}

async fn perform(term: &LeaderTerm, who: String, job: &VolumeJob) -> Result<()> {
    let (entry, result) = match job.kind() {
        Kind::RequireEmpty => return require_empty(term, &job.path).await,
        Kind::Copy => (
            Entry::new(
                who,
                "copy directory",
                format!("{} to {}", job.source, job.path),
            ),
            copy::run(term, &job.source, &job.path).await,
        ),
        Kind::Delete => (
            Entry::new(who, "delete directory", &job.path),
            delete::run(term, &job.path).await,
        ),
    };
    entry.close(&result);
    result
}

async fn require_empty(term: &LeaderTerm, path: &str) -> Result<()> {
    match find(term, path).await? {
        Some(dir) if !entries(term, dir.attr.ino, &mut None).await?.is_empty() => Err(Error::new(
            Code::NotEmpty,
            format!("{path} has files of an earlier claim: delete them, or choose another name"),
        )),
        _ => Ok(()),
    }
}

/// `None`: the under store has no such path. It is an error if no store is mounted there.
async fn find(term: &LeaderTerm, path: &str) -> Result<Option<Resolved>> {
    let mut mounts = term.mounts.rows().into_iter();
    match term.namespace.resolve(path.as_bytes()).await {
        Err(error)
            if error.code == Code::NotFound
                && mounts
                    .any(|(_, mount)| is_within(path.as_bytes(), mount.spec.path.as_bytes())) =>
        {
            Ok(None)
        }
        found => found.map(Some),
    }
}

/// The next entries of a directory; none at its end. Before the first ones, it is compared with the under store.
async fn entries(
    term: &LeaderTerm,
    dir: Ino,
    after: &mut Option<Name>,
) -> Result<Vec<(Name, Attr)>> {
    if after.is_none() && term.through.directory(dir)?.mount.is_some() {
        term.namespace.sync().compare_directory(dir).await?;
    }
    let (meta, from) = (term.namespace.meta().clone(), after.clone());
    let entries = blocking(move || meta.read_dir(dir, from.as_ref(), DIR_BATCH)).await??;
    *after = entries.last().map(|(name, _)| name.clone());
    Ok(entries)
}
