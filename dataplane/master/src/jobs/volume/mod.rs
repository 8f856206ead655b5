//! Jobs on the directories of provisioned volumes: cloning and deleting (decision 26).
//!
//! They have no state in the journal. The operator repeats its call until a job is done, and a job that starts again skips
//! what is done.

mod copy;
mod delete;

use crate::{
    error::{Error, Result, blocking},
    jobs::table::{self, Job, Spec, Work},
    leader::term::LeaderTerm,
    namespace::tree::{DIR_BATCH, Resolved},
};
use forebay_proto::v1::{VolumeJob, volume_job::Kind};
use forebay_service::audit::Entry;
use forebay_types::{Attr, Code, FileKind, Ino, Name, policy::is_within};
use forebay_ufs::PART_SIZE;
use std::{sync::Arc, time::Duration};
use tokio::sync::Semaphore;

/// How long a call waits for the end of its job.
const PATIENCE: Duration = Duration::from_millis(500);
/// A job or its result is dropped after this time without a call.
const ABANDONED: Duration = Duration::from_secs(30);
/// Files that a job handles at the same time.
const PARALLEL: usize = 32;

/// Permits for the bytes in memory of copies that pass through this process.
pub(crate) fn copy_room() -> Semaphore {
    Semaphore::new(4 * PART_SIZE as usize)
}

/// Starts a job unless it runs, and returns whether it is done. A job that has failed is retried, and returns its last error
/// until it is done.
pub(crate) async fn run(term: &Arc<LeaderTerm>, who: String, request: VolumeJob) -> Result<bool> {
    let VolumeJob { path, source, .. } = &request;
    let subject = match request.kind() {
        Kind::RequireEmpty => format!("check {path}"),
        Kind::Copy => format!("copy {source} to {path}"),
        Kind::Delete => format!("delete {path}"),
    };
    let spec = Spec {
        kind: table::Kind::Volume,
        name: path.clone(),
        revision: format!("{}: {subject}", request.volume),
        subject: subject.into(),
        lease: Some(ABANDONED),
    };
    let work = || Requested {
        term: term.clone(),
        who,
        request,
    };
    term.context.jobs.ensure(spec, work).outcome(PATIENCE).await
}

struct Requested {
    term: Arc<LeaderTerm>,
    who: String,
    request: VolumeJob,
}

impl Work for Requested {
    async fn run(&self, job: &Job) -> Result<()> {
        let (term, who) = (&*self.term, self.who.clone());
        let VolumeJob { path, source, .. } = &self.request;
        job.restart();
        let (entry, result) = match self.request.kind() {
            Kind::RequireEmpty => return require_empty(term, path).await,
            Kind::Copy => (
                Entry::new(who, "copy directory", format!("{source} to {path}")),
                copy::run(term, job, source, path).await,
            ),
            Kind::Delete => (
                Entry::new(who, "delete directory", path),
                delete::run(term, job, path).await,
            ),
        };
        entry.close(&result);
        result
    }
}

/// Counts the files among entries as found.
fn count_found(job: &Job, entries: &[(Name, Attr)]) {
    job.update(|progress| {
        for (_, attr) in entries
            .iter()
            .filter(|(_, attr)| attr.kind == FileKind::File)
        {
            progress.files_total += 1;
            progress.bytes_total = progress.bytes_total.saturating_add(attr.size);
        }
    });
}

/// Counts all files that were found as done.
fn count_done(job: &Job) {
    job.update(|progress| {
        (progress.files_done, progress.bytes_done) = (progress.files_total, progress.bytes_total);
    });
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
