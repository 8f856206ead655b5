//! Lists all directories of frozen mounts, and records their totals and digests (`docs/internals/metadata.md`).

use super::{
    Context,
    table::{Job, Kind, Spec, Work},
};
use crate::{
    error::{Error, Result, blocking},
    tree::unknown,
};
use forebay_meta::{Command, FrozenList, Meta};
use forebay_proto::v1::{FreezeStatus, freeze_status::State};
use forebay_types::{Code, FileKind, Fingerprint, Ino, MountId, MountSpec};
use futures::{StreamExt as _, stream::FuturesUnordered};
use xxhash_rust::xxh3::xxh3_128;

/// Directories that are listed at the same time.
const AT_ONCE: usize = 32;
/// Entries that are read from the metadata at once.
const SCAN: usize = 4_096;

/// Keeps a job for each unfinished freeze.
pub(crate) async fn run(context: Context) {
    loop {
        for (mount, row) in context.mounts.rows() {
            if let Some(freeze) = context
                .namespace
                .meta()
                .freeze(mount)
                .filter(|it| it.list.is_none())
            {
                let spec = Spec {
                    kind: Kind::Freeze,
                    name: mount.to_string(),
                    revision: freeze.index.to_string(),
                    subject: row.spec.path.clone().into(),
                    lease: None,
                };
                context.jobs.ensure(spec, || Freezing {
                    context: context.clone(),
                    mount,
                    index: freeze.index,
                });
            }
        }
        context.mounts.changed.notified().await;
    }
}

/// `None`: the mount is not frozen.
pub fn status(context: &Context, mount: MountId, spec: &MountSpec) -> Option<FreezeStatus> {
    let mut status = FreezeStatus {
        name: spec.frozen()?.to_owned(),
        ..FreezeStatus::default()
    };
    let meta = context.namespace.meta();
    let freeze = meta.freeze(mount);
    if meta.mount(mount)?.spec.frozen() != spec.frozen() {
        return Some(status);
    }
    let Some(freeze) = freeze else {
        status.set_state(State::Lost);
        return Some(status);
    };
    (status.since_ns, status.changed) = (freeze.since_ns, freeze.changed);
    if let Some(FrozenList {
        files,
        bytes,
        digest,
    }) = freeze.list
    {
        status.set_state(State::Frozen);
        (status.files, status.bytes, status.digest) = (files, bytes, format!("{digest:032x}"));
    } else if let Some(job) = context
        .jobs
        .get(Kind::Freeze, &mount.to_string())
        .filter(|job| job.spec.revision == freeze.index.to_string())
    {
        let done = job.progress();
        let known = meta.usage(mount).unwrap_or_default();
        // The job counts a directory when it is complete, which takes a while for the first listing of a long one.
        (status.files, status.bytes) = if done.files_done == 0 && known.unlisted > 0 {
            (known.files, known.bytes)
        } else {
            (done.files_done, done.bytes_done)
        };
        status.error = job.to_wire().error;
    }
    Some(status)
}

struct Freezing {
    context: Context,
    mount: MountId,
    index: u64,
}

impl Freezing {
    fn is_wanted(&self) -> bool {
        self.context
            .namespace
            .meta()
            .freeze(self.mount)
            .is_some_and(|it| it.index == self.index)
    }

    async fn directory(&self, dir: Ino) -> Result<(FrozenList, Vec<Ino>)> {
        let meta = self.context.namespace.meta().clone();
        match self.context.namespace.sync().freeze(dir).await {
            Err(error) if error.code == Code::PermissionDenied && is_for_fsck(&meta, dir)? => {
                return Ok((FrozenList::default(), Vec::new()));
            }
            listed => listed?,
        };
        blocking(move || summarize(&meta, dir)).await?
    }
}

impl Work for Freezing {
    async fn run(&self, job: &Job) -> Result<()> {
        if !self.is_wanted() {
            return Ok(());
        }
        let mut waiting = vec![
            self.context
                .namespace
                .resolve(&job.spec.subject)
                .await?
                .attr
                .ino,
        ];
        let mut running = FuturesUnordered::new();
        let mut list = FrozenList::default();
        while self.is_wanted() {
            while running.len() < AT_ONCE
                && let Some(dir) = waiting.pop()
            {
                running.push(self.directory(dir));
            }
            let Some((part, below)) = running.next().await.transpose()? else {
                break;
            };
            add(&mut list, part);
            waiting.extend(below);
            job.update(|it| {
                (it.files_done, it.files_total, it.bytes_done, it.bytes_total) =
                    (list.files, list.files, list.bytes, list.bytes);
            });
        }
        job.update(|progress| progress.listed = true);
        self.context
            .journal
            .propose(Command::FinishFreeze {
                mount: self.mount,
                index: self.index,
                list: Box::new(list),
            })
            .await
            .map(drop)
    }

    async fn cancel(&self, _job: &Job) -> Result<()> {
        Err(Error::new(
            Code::InvalidArgument,
            "its mount is frozen: remove that option instead",
        ))
    }
}

/// Whether it is the directory that `mkfs` creates for root alone.
fn is_for_fsck(meta: &Meta, dir: Ino) -> Result<bool> {
    let state = meta.dir_state(dir)?;
    Ok(state.is_some_and(|state| *state.prefix == *b"lost+found/"))
}

/// The digest is a sum, so the order of the listings does not matter.
fn add(list: &mut FrozenList, part: FrozenList) {
    list.files += part.files;
    list.bytes = list.bytes.saturating_add(part.bytes);
    list.digest = list.digest.wrapping_add(part.digest);
}

/// The files of a directory, and its subdirectories. Blocks.
fn summarize(meta: &Meta, dir: Ino) -> Result<(FrozenList, Vec<Ino>)> {
    let prefix = meta.dir_state(dir)?.ok_or_else(|| unknown(dir))?.prefix;
    let mut list = FrozenList {
        digest: xxh3_128(&prefix),
        ..FrozenList::default()
    };
    let mut below = Vec::new();
    let mut after = None;
    loop {
        let entries = meta.read_contents(dir, after.as_ref(), SCAN)?;
        let is_last = entries.len() < SCAN;
        for (name, entry) in entries {
            let name = after.insert(name);
            let ino = entry.attr.ino;
            if entry.attr.kind == FileKind::Directory {
                below.push(ino);
                continue;
            }
            let Fingerprint {
                size,
                mtime_ns,
                etag,
            } = match entry.content {
                Some(content) => content,
                None => meta.file_ref(ino)?.ok_or_else(|| unknown(ino))?.fingerprint,
            };
            let record = [
                &prefix[..],
                name.as_bytes(),
                b"\0",
                &size.to_le_bytes(),
                &mtime_ns.to_le_bytes(),
                etag.as_bytes(),
            ]
            .concat();
            add(
                &mut list,
                FrozenList {
                    files: 1,
                    bytes: size,
                    digest: xxh3_128(&record),
                },
            );
        }
        if is_last {
            return Ok((list, below));
        }
    }
}
