//! Copies a directory with everything below. Each file is copied in one version, but not all at the same moment.

use super::{PARALLEL, count_done, count_found, entries, find};
use crate::{
    change::{CopyTo, Intent},
    error::{Error, Result},
    jobs::{
        Context,
        copy::destination::{Destination, is_copy, make_directory},
        dirty::await_stored,
        table::Job,
    },
};
use forebay_types::{
    Access, Attr, Code, FileId, FileKind, Ino, MountSpec, Name, policy::is_within,
};
use forebay_ufs_spec::service_options;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;

/// Attempts to copy a file that changes meanwhile.
const ATTEMPTS: usize = 4;
/// For the directory of a volume and those above it.
const EVERYBODY: Access = Access {
    mode: 0o777,
    uid: 0,
    gid: 0,
};

pub(super) async fn run(context: &Context, job: &Job, source: &str, target: &str) -> Result<()> {
    if is_within(target.as_bytes(), source.as_bytes()) {
        return Err(Error::new(
            Code::InvalidArgument,
            format!("cannot copy {source} into itself"),
        ));
    }
    await_stored(context, source).await?;
    let missing = || {
        Error::new(
            Code::NotFound,
            format!("{source} does not exist; a claim gets its directory with its first pod"),
        )
    };
    let from = find(context, source).await?.ok_or_else(missing)?;
    let mut to = Ino::ROOT;
    for name in target.split('/').filter(|name| !name.is_empty()) {
        let name = Name::new(name.as_bytes().to_vec())
            .map_err(|error| Error::new(Code::InvalidArgument, error.to_string()))?;
        to = make_directory(context, to, name, EVERYBODY).await?;
    }
    let mut stack = vec![(from.attr.ino, to, None)];
    while let Some((from, to, mut after)) = stack.pop() {
        let batch = entries(context, from, &mut after).await?;
        if batch.is_empty() {
            continue;
        }
        stack.push((from, to, after));
        count_found(job, &batch);
        let (copier, mut files) = (
            Copier {
                context,
                from,
                to: Destination::new(context, to)?,
            },
            Vec::new(),
        );
        for (name, attr) in batch {
            match attr.kind {
                FileKind::Directory => stack.push((
                    attr.ino,
                    make_directory(context, to, name, copier.to.access(attr)?).await?,
                    None,
                )),
                FileKind::File => files.push(copier.copy(name)),
            }
        }
        let pairs: Vec<_> = stream::iter(files)
            .buffer_unordered(PARALLEL)
            .try_collect()
            .await?;
        copier
            .share(pairs.into_iter().flatten().flatten().collect())
            .await;
        count_done(job);
    }
    Ok(())
}

/// Copies files from one directory to another.
struct Copier<'a> {
    context: &'a Context,
    from: Ino,
    to: Destination<'a>,
}

impl Copier<'_> {
    /// Returns the new copy and its original, unless there was nothing to do.
    async fn copy(&self, name: Name) -> Result<Option<[FileId; 2]>> {
        for _ in 1..ATTEMPTS {
            match self.try_copy(&name).await {
                Err(error)
                    if matches!(error.code, Code::Stale | Code::NotFound | Code::Unconfirmed) =>
                {
                    for dir in [self.from, self.to.dir] {
                        self.context
                            .namespace
                            .sync()
                            .compare_name(dir, &name)
                            .await?;
                    }
                }
                copied => return copied,
            }
        }
        self.try_copy(&name).await
    }

    async fn try_copy(&self, name: &Name) -> Result<Option<[FileId; 2]>> {
        let (meta, through) = (self.context.namespace.meta(), &self.context.through);
        let Some(attr) = meta.lookup(self.from, name)? else {
            return Ok(None);
        };
        let is_done = meta
            .lookup(self.to.dir, name)?
            .is_some_and(|copy| is_copy(&copy, &attr));
        let Some(original) = meta.file_ref(attr.ino)?.filter(|_| !is_done) else {
            return Ok(None);
        };
        let replaces = through.file(self.to.dir, name)?.map(|old| old.fingerprint);
        let key = self.to.key(name)?;
        let source = self.source_at_same_service();
        let uri = source.as_ref().map(|source| &source.uri[..]);
        let copy = CopyTo::File {
            original: &original,
            uri,
            to: (self.to.mount, &key),
            replaces: replaces.clone(),
        };
        let content = through.submit(Intent::Copy(copy)).await?.stored()?.version;
        let Attr { ino, version, .. } = self
            .to
            .publish((name, key), attr, content, replaces)
            .await?;
        Ok(Some([FileId { ino, version }, original.id]))
    }

    /// The mount of the source, if its requests go where those of the target go.
    fn source_at_same_service(&self) -> Option<Arc<MountSpec>> {
        let mount = self.context.through.directory(self.from).ok()?.mount?;
        let source = self.context.namespace.meta().mount(mount)?.spec;
        service_options(&source)
            .eq(service_options(&self.to.spec))
            .then_some(source)
    }

    /// Lets workers serve copies from the cached files of their originals. Pages that such a file loses may come from either
    /// object, so both must be at the same service, and neither isolated.
    async fn share(&self, pairs: Vec<FileId>) {
        if !pairs.is_empty()
            && !self.to.spec.is_isolated()
            && self
                .source_at_same_service()
                .is_some_and(|source| !source.is_isolated())
            && let Err(error) = self.context.workers.share(&pairs).await
        {
            tracing::info!(%error, "some copies do not share the cached files of their originals");
        }
    }
}
