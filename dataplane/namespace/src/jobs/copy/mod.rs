//! `forebay fs cp`, and `fs mv` between mounts: workers copy each file and read it back (`docs/internals/writing.md`).
//!
//! The job has no state in the journal. The caller repeats its request, and a job that starts again skips what is done.

pub(crate) mod crew;
pub(crate) mod destination;
mod file;
mod guards;
mod items;
mod overlap;

use super::{
    refresh::list_all,
    table::{Job, Kind, Spec, Work},
};
use crate::{
    change::{Intent, Remove},
    error::{Error, Result},
    jobs::{Context, dirty::await_stored},
    paths::{join, segments},
    stores::drops,
};
use crew::Crew;
use destination::{is_copy, writable_mount};
use file::FileCopier;
use forebay_proto::v1::{self, CopyRequest, CopyTask};
use forebay_service::audit::Entry;
use forebay_types::{ByteSize, Code, FileKind, Fingerprint, Ino, Name, Op, policy::is_within};
use forebay_ufs::Detail;
use futures::{FutureExt as _, TryStreamExt as _};
use guards::{Guards, require_distinct, stored};
use items::{Above, Item};
use parking_lot::Mutex;
use std::{collections::HashSet, sync::Arc, time::Duration};

/// How long a call waits for the end of its job.
pub(super) const PATIENCE: Duration = Duration::from_millis(200);
/// A job or its result is dropped after this time without a call.
pub(super) const ABANDONED: Duration = Duration::from_secs(30);

/// Starts the job unless it runs, and returns its progress.
pub async fn ensure(context: &Context, who: String, request: CopyRequest) -> Result<v1::Job> {
    let spec = Spec {
        kind: Kind::Copy,
        name: request.run.clone(),
        revision: String::new(),
        subject: [&request.source[..], b" to ", &request.target]
            .concat()
            .into(),
        lease: Some(ABANDONED),
    };
    let job = context.jobs.ensure(spec, || Requested {
        context: context.clone(),
        who,
        request,
        look_alikes: Mutex::default(),
    });
    // The answer has its error.
    let _ = job.outcome(PATIENCE).await;
    Ok(job.to_wire())
}

struct Requested {
    context: Context,
    who: String,
    request: CopyRequest,
    /// Sources with the size and time of what the target has, but other bytes.
    look_alikes: Mutex<HashSet<Ino>>,
}

/// Whether both have the same ETag, and that is a hash of the bytes as S3 and Google make them.
fn have_one_checksum(one: &Fingerprint, other: &Fingerprint) -> bool {
    let hash = one
        .etag
        .trim_matches('"')
        .split('-')
        .next()
        .unwrap_or_default();
    one == other && hash.len() == 32 && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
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
        let result = self.execute(job, top).await;
        entry.close(&result);
        result
    }
}

impl Requested {
    /// The normal form of a path, its directory and its name, once all below it was compared with the stores.
    async fn locate(&self, path: &[u8]) -> Result<(Vec<u8>, Ino, Name)> {
        let namespace = &self.context.namespace;
        let mut names = segments(path)?;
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
        let dir = namespace.resolve(&above).await?.attr.ino;
        let path = join(above, name.as_bytes());
        await_stored(&self.context, &String::from_utf8_lossy(&path)).await?;
        if namespace
            .lookup(dir, &name)
            .await?
            .0
            .is_some_and(|attr| attr.kind == FileKind::Directory)
        {
            list_all(namespace, namespace.resolve(&path).await?).await?;
        } else if self
            .context
            .mounts
            .policy(self.context.through.directory(dir)?.mount)
            .is_some()
        {
            namespace.sync().compare_name(dir, &name).await?;
        }
        Ok((path, dir, name))
    }

    /// What to copy, and the path of the target.
    async fn prepare(&self) -> Result<(Arc<Item>, Vec<u8>)> {
        let context = &self.context;
        let meta = self.context.namespace.meta();
        let (source, from, name) = self.locate(&self.request.source).await?;
        let (target, to, new_name) = self.locate(&self.request.target).await?;
        let refuse =
            |code, why: &str| Err(Error::new(code, why).context(String::from_utf8_lossy(&source)));
        let Some(attr) = meta.lookup(from, &name)? else {
            return refuse(Code::NotFound, "no such file or directory");
        };
        let present = meta.lookup(to, &new_name)?;
        let mounts: Vec<_> = context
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
            && (writable_mount(context, from).is_err() || context.through.has_mounts(attr.ino)?)
        {
            return refuse(
                Code::ReadOnly,
                "it is read-only or contains a mount point: use 'forebay fs cp'",
            );
        }
        let first = present
            .filter(|it| it.kind == FileKind::Directory)
            .map_or(to, |it| it.ino);
        writable_mount(context, first)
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

    /// Whether a copy may leave a file out, as far as the tree shows.
    fn looks_done(&self, item: &Item) -> bool {
        !self.request.delete_source
            && item
                .present
                .is_some_and(|present| is_copy(&present, &item.attr))
    }

    fn skips(&self, item: &Item) -> bool {
        self.looks_done(item) && !self.look_alikes.lock().contains(&item.attr.ino)
    }

    /// Finds out whether a file that looks like its copy has the same bytes, and in a dry run what a copy would lack.
    async fn inspect(&self, job: &Job, crew: &Crew<'_>, top: &Item, item: &Item) -> Result<()> {
        let context = &self.context;
        let meta = self.context.namespace.meta();
        if meta.file_ref(item.attr.ino)?.is_none() {
            return Ok(());
        }
        let source = context.namespace.file(item.attr.ino, true)?;
        if let Some(present) = item.present.filter(|_| self.looks_done(item))
            && let Some(copy) = meta.file_ref(present.ino)?
            && !have_one_checksum(&source.fingerprint, &copy.fingerprint)
        {
            let task = CopyTask {
                source: Some(source.clone().into()),
                mount: copy.mount.0,
                key: copy.key,
                replaces: Some(copy.fingerprint.into()),
                ..CopyTask::default()
            };
            if crew.compare(task).await != Ok(true) {
                self.look_alikes.lock().insert(item.attr.ino);
            }
        }
        if self.request.dry_run
            && !self.skips(item)
            && let Ok(store) = context.mounts.store(source.mount)
            && let Some(to) = stored(context, top.above(context).await?, &top.to.1)?
            && let Ok(original) = store
                .describe(&source.key, Some(&source.fingerprint), Detail::All)
                .await
        {
            job.dropped(drops(&*to.store, &original)?);
        }
        Ok(())
    }

    /// Counts the objects of a directory that no mount can show as failures.
    fn report_hidden(&self, job: &Job, dir: &Item) -> Result<()> {
        let (keys, more) = self.context.namespace.meta().problems_in(dir.attr.ino)?;
        for key in keys {
            job.fail(
                dir.path.clone(),
                format!(
                    "no file has the key '{}': see 'forebay fs problems'",
                    key.escape_ascii()
                ),
            );
        }
        job.update(|progress| progress.files_failed += more);
        Ok(())
    }

    /// Sets the totals of the job. Fails if the copies would exceed a quota.
    async fn count(&self, job: &Job, top: &Arc<Item>, target: &[u8]) -> Result<()> {
        let mut rooms = self.context.quotas.rooms_around(target).await?;
        let crew = &Crew::new(&self.context, job, self.request.bandwidth);
        let items = top
            .all(self.context.namespace.meta())
            .map_ok(|item| async move { self.inspect(job, crew, top, &item).await.map(|()| item) });
        let mut items = futures::StreamExt::boxed(items.try_buffer_unordered(crew.parallel()));
        while let Some(item) = items.try_next().await? {
            if item.attr.kind == FileKind::Directory {
                self.report_hidden(job, &item)?;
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

    async fn execute(&self, job: &Job, top: Arc<Item>) -> Result<()> {
        let context = &self.context;
        let deletes = self.request.delete_source;
        let guards = Guards::establish(context, &top, deletes).await?;
        require_distinct(context, &top).await?;
        if guards.links.is_empty() {
            self.copy(job, &top, &guards, deletes).await?;
        } else {
            self.move_with_links(job, &top, &guards).await?;
        }
        if deletes && job.progress().files_failed == 0 {
            self.remove_directories(job, &top).await?;
        }
        Ok(())
    }

    /// A file that is deleted is gone under all its names. So all are copied first, and then the links go.
    async fn move_with_links(&self, job: &Job, top: &Arc<Item>, guards: &Guards) -> Result<()> {
        let context = &self.context;
        self.copy(job, top, guards, false).await?;
        let copied = job.progress();
        if copied.files_failed > 0 {
            return Ok(());
        }
        if let Some((mount, anchor)) = &guards.anchor {
            anchor
                .require_mounted(&*context.mounts.store(*mount)?)
                .await?;
        }
        for (mount, side, key) in &guards.links {
            let link = Remove::Link((*mount, key), *side);
            context.through.submit(Intent::Remove(link)).await?;
        }
        context
            .namespace
            .sync()
            .compare_name(top.from.0, &top.from.1)
            .await?;
        if context
            .namespace
            .meta()
            .lookup(top.from.0, &top.from.1)?
            .is_some()
        {
            job.update(|progress| (progress.files_done, progress.bytes_done) = (0, 0));
            self.copy(job, &self.prepare().await?.0, guards, true)
                .await?;
        }
        job.update(|progress| {
            (progress.files_done, progress.bytes_done) = (
                copied.files_done.saturating_sub(progress.files_failed),
                copied.bytes_done,
            );
        });
        Ok(())
    }

    async fn copy(
        &self,
        job: &Job,
        top: &Arc<Item>,
        guards: &Guards,
        deletes_source: bool,
    ) -> Result<()> {
        let context = &self.context;
        let copier = &FileCopier {
            context,
            crew: Crew::new(context, job, self.request.bandwidth),
            deletes_source,
            guards,
        };
        let each = |item: Arc<Item>| async move {
            if item.attr.kind == FileKind::Directory {
                if let Err(error) = item.directory(context).await {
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
        top.all(context.namespace.meta())
            .try_for_each_concurrent(copier.crew.parallel(), each)
            .boxed()
            .await
    }

    async fn remove_directories(&self, job: &Job, top: &Arc<Item>) -> Result<()> {
        let mut items = top.all(self.context.namespace.meta());
        let mut directories = Vec::new();
        while let Some(item) = items.try_next().await? {
            directories.extend(
                (item.attr.kind == FileKind::Directory)
                    .then(|| (item.from.clone(), item.path.clone())),
            );
        }
        for ((parent, name), path) in directories.into_iter().rev() {
            let op = Op::RemoveDir { parent, name };
            match self
                .context
                .through
                .submit(Intent::Op { op, since: 0 })
                .await
            {
                Err(error) if error.code == Code::NotEmpty => {
                    job.fail(
                        path,
                        "the directory stays: it has new files, broken links or special files"
                            .to_owned(),
                    );
                    break;
                }
                // In an object store, a directory without a marker vanishes with its last file.
                Err(error) if error.code != Code::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
