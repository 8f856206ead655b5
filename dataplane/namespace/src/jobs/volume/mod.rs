//! Jobs on the directories of provisioned volumes: cloning and deleting (`docs/internals/writing.md`).
//!
//! They have no state in the journal. The operator repeats its call until a job is done, and a job that starts again skips
//! what is done.

mod copy;
mod delete;

use crate::{
    error::{Error, Result, blocking},
    jobs::{
        Context,
        table::{self, Job, Spec, Work},
    },
    paths::segments,
    tree::{DIR_BATCH, Resolved},
};
use forebay_proto::v1::{VolumeJob, volume_job::Kind};
use forebay_service::audit::Entry;
use forebay_types::{Attr, Code, FileKind, Ino, Name, policy::is_within};
use std::time::Duration;

/// How long a call waits for the end of its job.
const PATIENCE: Duration = Duration::from_millis(500);
/// A job or its result is dropped after this time without a call.
const ABANDONED: Duration = Duration::from_secs(30);
/// Files that a job handles at the same time.
const PARALLEL: usize = 32;

/// Starts a job unless it runs, and returns whether it is done. A job that has failed is retried, and returns its last error
/// until it is done.
pub async fn run(context: &Context, who: String, request: VolumeJob) -> Result<bool> {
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
        context: context.clone(),
        who,
        request,
    };
    context.jobs.ensure(spec, work).outcome(PATIENCE).await
}

struct Requested {
    context: Context,
    who: String,
    request: VolumeJob,
}

impl Work for Requested {
    async fn run(&self, job: &Job) -> Result<()> {
        let context = &self.context;
        let who = self.who.clone();
        let VolumeJob { path, source, .. } = &self.request;
        job.restart();
        let (entry, result) = match self.request.kind() {
            Kind::RequireEmpty => return require_empty(context, path).await,
            Kind::Copy => (
                Entry::new(who, "copy directory", format!("{source} to {path}")),
                copy::run(context, job, source, path).await,
            ),
            Kind::Delete => (
                Entry::new(who, "delete directory", path),
                delete::run(context, job, path).await,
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

async fn require_empty(context: &Context, path: &str) -> Result<()> {
    match find(context, path).await? {
        Some(file) if file.attr.kind == FileKind::File => Err(Error::new(
            Code::NotDirectory,
            format!("{path} is a file: remove it, or choose another name"),
        )),
        Some(dir) if !entries(context, dir.attr.ino, &mut None).await?.is_empty() => {
            Err(Error::new(
                Code::NotEmpty,
                format!(
                    "{path} has files of an earlier claim: delete them, or choose another name"
                ),
            ))
        }
        _ => Ok(()),
    }
}

/// `None`: the under store has no such path. It is an error if no store is mounted there.
async fn find(context: &Context, path: &str) -> Result<Option<Resolved>> {
    compare_path(context, path).await?;
    let mut mounts = context.mounts.rows().into_iter();
    match context.namespace.resolve(path.as_bytes()).await {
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

/// Compares each name of a path with the under store. A lookup would trust the tree within the sync interval, and after a
/// comparison has failed.
async fn compare_path(context: &Context, path: &str) -> Result<()> {
    let mut dir = Ino::ROOT;
    for name in segments(path.as_bytes())? {
        if context.through.directory(dir)?.mount.is_some() {
            context.namespace.sync().compare_name(dir, &name).await?;
        }
        match context.namespace.meta().lookup(dir, &name)? {
            Some(attr) if attr.kind == FileKind::Directory => dir = attr.ino,
            _ => break,
        }
    }
    Ok(())
}

/// The next entries of a directory; none at its end. Before the first ones, it is compared with the under store.
async fn entries(
    context: &Context,
    dir: Ino,
    after: &mut Option<Name>,
) -> Result<Vec<(Name, Attr)>> {
    if after.is_none() && context.through.directory(dir)?.mount.is_some() {
        context.namespace.sync().compare_directory(dir).await?;
    }
    let meta = context.namespace.meta().clone();
    let from = after.clone();
    let entries = blocking(move || meta.read_dir(dir, from.as_ref(), DIR_BATCH)).await??;
    *after = entries.last().map(|(name, _)| name.clone());
    Ok(entries)
}
