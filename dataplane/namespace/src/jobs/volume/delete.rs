//! Deletes a directory with everything below, from the under store and from the tree.

use super::{PARALLEL, count_done, count_found, entries, find};
use crate::{
    change::Intent,
    error::{Error, Result},
    jobs::{Context, dirty::await_stored, table::Job},
    tree::Resolved,
};
use forebay_types::{Code, FileKind, Op};
use futures::{StreamExt as _, TryStreamExt as _, stream};

pub(super) async fn run(context: &Context, job: &Job, path: &str) -> Result<()> {
    // They would appear afterwards.
    await_stored(context, path).await?;
    let Some(Resolved {
        attr,
        parent,
        name: Some(name),
    }) = find(context, path).await?
    else {
        return Ok(());
    };
    if context.through.has_mounts(attr.ino)?
        || !context
            .mounts
            .is_writable(context.through.directory(attr.ino)?.mount)
    {
        return Err(Error::new(
            Code::ReadOnly,
            format!("{path} is read-only or contains a mount point"),
        ));
    }
    // A directory stays on the stack until it is found empty.
    let mut stack = vec![(attr.ino, Op::RemoveDir { parent, name }, None)];
    while let Some((parent, remove, mut after)) = stack.pop() {
        let batch = entries(context, parent, &mut after).await?;
        if batch.is_empty() {
            apply(context, remove).await?;
            continue;
        }
        stack.push((parent, remove, after));
        count_found(job, &batch);
        let mut files = Vec::new();
        for (name, attr) in batch {
            match attr.kind {
                FileKind::Directory => stack.push((attr.ino, Op::RemoveDir { parent, name }, None)),
                FileKind::File => files.push(apply(context, Op::Remove { parent, name })),
            }
        }
        stream::iter(files)
            .buffer_unordered(PARALLEL)
            .try_collect::<()>()
            .await?;
        count_done(job);
    }
    Ok(())
}

/// In an object store, a directory without a marker may vanish with its last file.
async fn apply(context: &Context, op: Op) -> Result<()> {
    let is_gone = |op: &Op| match op {
        Op::Remove { parent, name } | Op::RemoveDir { parent, name } => {
            matches!(context.namespace.meta().lookup(*parent, name), Ok(None))
        }
        _ => false,
    };
    let intent = Intent::Op {
        op: op.clone(),
        since: 0,
    };
    match context.through.submit(intent).await {
        Err(error) if !is_gone(&op) => Err(error),
        _ => Ok(()),
    }
}
