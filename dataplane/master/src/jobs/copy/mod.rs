//! `forebay fs cp`, and `fs mv` between mounts: workers copy each file and read it back (decision 56).
//!
//! The job has no state in the journal. The caller repeats its request, and a job that starts again skips what is done.

pub(crate) mod crew;
pub(crate) mod destination;
mod file;
mod items;
mod overlap;

use super::{
    refresh::list_all,
    table::{Job, Kind, Spec, Work},
};
use crate::{
    access::node::join,
    error::{Error, Result},
    leader::term::LeaderTerm,
    namespace::tree::segments,
    workers::dirty::await_stored,
};
use crew::Crew;
use destination::{is_copy, writable_mount};
use file::FileCopier;
use forebay_proto::v1::{self, CopyRequest};
use forebay_service::audit::Entry;
use forebay_types::{ByteSize, Code, FileKind, Ino, Name, Op, policy::is_within};
use futures::{FutureExt as _, TryStreamExt as _};
use items::{Above, Item};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a call waits for the end of its job.
pub(super) const PATIENCE: Duration = Duration::from_millis(200);
/// A job or its result is dropped after this time without a call.
pub(super) const ABANDONED: Duration = Duration::from_secs(30);

/// Starts the job unless it runs, and returns its progress.
pub(crate) async fn ensure(
    term: &Arc<LeaderTerm>,
    who: String,
    request: CopyRequest,
) -> Result<v1::Job> {
    if !term.workers().can_hand_over(Instant::now()) {
        return Err(Error::new(
            Code::UpgradePending,
            "some workers are too old to copy files: upgrade them",
        ));
    }
    let spec = Spec {
        kind: Kind::Copy,
        name: request.run.clone(),
        revision: String::new(),
        subject: [&request.source[..], b" to ", &request.target]
            .concat()
            .into(),
        lease: Some(ABANDONED),
    };
    let job = term.context.jobs.ensure(spec, || Requested {
        term: term.clone(),
        who,
        request,
    });
    // The answer has its error.
    let _ = job.outcome(PATIENCE).await;
    Ok(job.to_wire())
}

struct Requested {
    term: Arc<LeaderTerm>,
    who: String,
    request: CopyRequest,
}

impl Work for Requested {
    async fn run(&self, job: &Job) -> Result<()> {
        let (top, target) = self.prepare().await?;
        self.count(job, &top, &target).await?;
        if self.request.dry_run {
            return Ok(());
        }
        let action = if self.request.delete_source {
            "move files"
        } else {
            "copy files"
        };
        let entry = Entry::new(self.who.clone(), action, job.spec.subject.escape_ascii());
        let result = self.copy(job, &top).await;
        entry.close(&result);
        result
    }
}

impl Requested {
    /// The normal form of a path, its directory and its name, once all below it was compared with the stores.
    async fn locate(&self, path: &[u8]) -> Result<(Vec<u8>, Ino, Name)> {
        let (namespace, mut names) = (&self.term.namespace, segments(path)?);
        let root = || {
            Error::new(
                Code::InvalidArgument,
                "the root cannot be copied or replaced: name a path below it",
            )
        };
        let name = names.pop().ok_or_else(root)?;
        let above = names
            .iter()
            .fold(b"/".to_vec(), |path, name| join(path, name.as_bytes()));
        let (dir, path) = (
            namespace.resolve(&above).await?.attr.ino,
            join(above, name.as_bytes()),
        );
        await_stored(&self.term, &String::from_utf8_lossy(&path)).await?;
        if namespace
            .lookup(dir, &name)
            .await?
            .0
            .is_some_and(|attr| attr.kind == FileKind::Directory)
        {
            list_all(namespace, namespace.resolve(&path).await?).await?;
        } else if self
            .term
            .mounts
            .policy(self.term.through.directory(dir)?.mount)
            .is_some()
        {
            namespace.sync().compare_name(dir, &name).await?;
        }
        Ok((path, dir, name))
    }

    /// What to copy, and the path of the target.
    async fn prepare(&self) -> Result<(Arc<Item>, Vec<u8>)> {
        let (term, meta) = (&*self.term, self.term.namespace.meta());
        let (source, from, name) = self.locate(&self.request.source).await?;
        let (target, to, new_name) = self.locate(&self.request.target).await?;
        let refuse =
            |code, why: &str| Err(Error::new(code, why).context(String::from_utf8_lossy(&source)));
        let Some(attr) = meta.lookup(from, &name)? else {
            return refuse(Code::NotFound, "no such file or directory");
        };
        let present = meta.lookup(to, &new_name)?;
        let mounts: Vec<_> = term
            .mounts
            .rows()
            .into_iter()
            .map(|(_, it)| it.spec)
            .collect();
        if overlap::overlap(&mounts, &source, &target) {
            return refuse(
                Code::InvalidArgument,
                "source and target contain each other, here or in a store: choose another target",
            );
        }
        if present.is_some_and(|present| present.kind != attr.kind) {
            return refuse(
                Code::InvalidArgument,
                "only one of source and target is a directory: choose another target",
            );
        }
        if self.request.delete_source
            && (writable_mount(term, from).is_err() || term.through.has_mounts(attr.ino)?)
        {
            return refuse(
                Code::ReadOnly,
                "it is read-only or contains a mount point: use 'forebay fs cp'",
            );
        }
        let first = present
            .filter(|it| it.kind == FileKind::Directory)
            .map_or(to, |it| it.ino);
        writable_mount(term, first)
            .map_err(|error| error.context(String::from_utf8_lossy(&target)))?;
        let top = Item {
            attr,
            path: source.into(),
            from: (from, name),
            to: (Above::Existing(to), new_name),
            present,
            made: tokio::sync::OnceCell::new(),
        };
        Ok((Arc::new(top), target))
    }

    fn skips(&self, item: &Item) -> bool {
        !self.request.delete_source
            && item
                .present
                .is_some_and(|present| is_copy(&present, &item.attr))
    }

    /// Sets the totals of the job. Fails if the copies would exceed a quota.
    async fn count(&self, job: &Job, top: &Arc<Item>, target: &[u8]) -> Result<()> {
        let mut rooms = self.term.quotas.rooms_around(target).await?;
        let mut items = top.all(self.term.namespace.meta());
        while let Some(item) = items.try_next().await? {
            if item.attr.kind == FileKind::Directory {
                continue;
            }
            if self.skips(&item) {
                job.update(|progress| progress.files_skipped += 1);
                continue;
            }
            job.update(|progress| {
                progress.files_total += 1;
                progress.bytes_total += item.attr.size;
            });
            let path = [target, &item.path[top.path.len()..]].concat();
            let growth = item
                .attr
                .size
                .saturating_sub(item.present.map_or(0, |it| it.size));
            for room in rooms
                .iter_mut()
                .filter(|room| is_within(&path, room.path.as_bytes()))
            {
                room.free = room.free.checked_sub(growth).ok_or_else(|| {
                    let text = format!(
                        "the files exceed the quota of {}, {}: raise it, or delete others",
                        room.path,
                        ByteSize(room.limit)
                    );
                    Error::new(Code::QuotaExceeded, text)
                })?;
            }
        }
        job.update(|progress| progress.listed = true);
        Ok(())
    }

    async fn copy(&self, job: &Job, top: &Arc<Item>) -> Result<()> {
        let term = &*self.term;
        let copier = &FileCopier {
            term,
            crew: Crew::new(&term.context, job, self.request.bandwidth),
            deletes_source: self.request.delete_source,
            distinct: tokio::sync::Mutex::default(),
        };
        let each = |item: Arc<Item>| async move {
            if item.attr.kind == FileKind::Directory {
                if let Err(error) = item.directory(term).await {
                    job.fail(item.path.clone(), error.to_string());
                }
            } else if !self.skips(&item) {
                let attempt = |is_first| copier.attempt(&item, is_first).boxed();
                copier
                    .crew
                    .handle((item.path.clone(), item.attr.size), attempt)
                    .await?;
            }
            Ok(())
        };
        top.all(term.namespace.meta())
            .try_for_each_concurrent(copier.crew.parallel(), each)
            .boxed()
            .await?;
        if self.request.delete_source && job.progress().files_failed == 0 {
            self.remove_directories(top).await?;
        }
        Ok(())
    }

    async fn remove_directories(&self, top: &Arc<Item>) -> Result<()> {
        let (mut items, mut directories) = (top.all(self.term.namespace.meta()), Vec::new());
        while let Some(item) = items.try_next().await? {
            directories.extend((item.attr.kind == FileKind::Directory).then(|| item.from.clone()));
        }
        for (parent, name) in directories.into_iter().rev() {
            match self
                .term
                .through
                .apply_own(Op::RemoveDir { parent, name })
                .await
            {
                // In an object store, a directory without a marker vanishes with its last file.
                Err(error) if error.code != Code::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
