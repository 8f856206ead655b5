//! What has to be known of the stores before a copy replaces files, or a move deletes them.

use super::items::Item;
use crate::{
    change::Anchor,
    error::{Error, Result},
    jobs::Context,
};
use bytes::Bytes;
use forebay_types::{Code, FileKind, Ino, MountId, Name, Side};
use forebay_ufs::{
    Depth, UnderStore,
    on_disk::{self, Identity},
};
use futures::TryStreamExt as _;
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

/// Most directories that [`require_distinct`] remembers, at up to 300 bytes each.
const MAX_MERGED: usize = 1_000_000;

/// Where the under store has a name.
pub(super) struct Stored {
    pub(super) mount: MountId,
    pub(super) store: Arc<dyn UnderStore>,
    /// Empty for a mount point.
    pub(super) key: Bytes,
}

/// `None`: there is no under store.
pub(super) fn stored(context: &Context, dir: Ino, name: &Name) -> Result<Option<Stored>> {
    let (mount, key) = match context.namespace.meta().lookup(dir, name)? {
        Some(found) if found.kind == FileKind::Directory => {
            let state = context.through.directory(found.ino)?;
            (
                state.mount,
                state.prefix.slice(..state.prefix.len().saturating_sub(1)),
            )
        }
        _ => {
            let state = context.through.directory(dir)?;
            (
                state.mount,
                [&state.prefix, name.as_bytes()].concat().into(),
            )
        }
    };
    let Some(mount) = mount.filter(|_| context.mounts.policy(mount).is_some()) else {
        return Ok(None);
    };
    Ok(Some(Stored {
        mount,
        store: context.mounts.store(mount)?,
        key,
    }))
}

impl Stored {
    /// The prefix of the directory itself, or of the one with the file.
    fn prefix(&self, kind: FileKind) -> Vec<u8> {
        if kind == FileKind::Directory && !self.key.is_empty() {
            return [&self.key[..], b"/"].concat();
        }
        self.key[..self
            .key
            .iter()
            .rposition(|byte| *byte == b'/')
            .map_or(0, |slash| slash + 1)]
            .to_vec()
    }

    /// The stores from which it can be deleted.
    fn sides(&self, context: &Context) -> Vec<Side> {
        let spec = context
            .namespace
            .meta()
            .mount(self.mount)
            .map(|mount| mount.spec);
        let has_second =
            spec.is_some_and(|spec| spec.secondary().is_some() && spec.is_secondary_writable());
        Side::BOTH[..=usize::from(has_second)].to_vec()
    }
}

#[derive(Default)]
pub(super) struct Guards {
    pub(super) anchor: Option<(MountId, Anchor)>,
    /// The symbolic links of a directory store that a move takes away.
    pub(super) links: Vec<(MountId, Side, Bytes)>,
}

impl Guards {
    pub(super) async fn establish(
        context: &Context,
        top: &Arc<Item>,
        deletes: bool,
    ) -> Result<Guards> {
        let from = stored(context, top.from.0, &top.from.1)?;
        let to = stored(context, top.above(context).await?, &top.to.1)?;
        let mut guards = Guards::default();
        let kind = top.attr.kind;
        if let Some(to) = &to {
            guards.anchor = Some((to.mount, Anchor::of(&*to.store, to.key.clone()).await?));
        }
        let Some(from) = from else {
            return Ok(guards);
        };
        let sides = if deletes {
            from.sides(context)
        } else {
            Vec::new()
        };
        // Where nothing is, nothing is replaced or taken for a copy.
        if let Some(to) = to.filter(|_| {
            top.present.is_some()
                && (kind == FileKind::Directory || deletes && top.from.1 == top.to.1)
        }) {
            let source = &from.prefix(kind)[..];
            let target = &to.prefix(kind)[..];
            let depth = if kind == FileKind::Directory {
                Depth::Recursive
            } else {
                Depth::Directory
            };
            context
                .through
                .require_apart((&to.store, target), (&from.store, source), depth)
                .await?;
            for side in &sides {
                context
                    .through
                    .require_apart(
                        (&context.mounts.side(from.mount, *side)?, source),
                        (&to.store, target),
                        depth,
                    )
                    .await?;
            }
        }
        for side in sides {
            for link in on_disk::links(&*context.mounts.side(from.mount, side)?, &from.key).await? {
                if link.key.len() >= from.key.len() {
                    guards
                        .links
                        .extend(link.is_listed.then_some((from.mount, side, link.key)));
                } else {
                    let text = format!(
                        "the link '{}' leads out of its directory: use 'forebay fs cp', or the path without the link",
                        link.key.escape_ascii()
                    );
                    return Err(Error::new(Code::PermissionDenied, text));
                }
            }
        }
        Ok(guards)
    }
}

async fn identity(context: &Context, dir: Ino) -> Result<Option<Identity>> {
    let state = context.through.directory(dir)?;
    let Some(mount) = state
        .mount
        .filter(|_| context.mounts.policy(state.mount).is_some())
    else {
        return Ok(None);
    };
    let key = state.prefix.strip_suffix(b"/").unwrap_or_default();
    Ok(on_disk::identity(&*context.mounts.store(mount)?, key).await?)
}

/// Fails if a link or bind mount in the target would make a copy replace another one, or a source.
pub(super) async fn require_distinct(context: &Context, top: &Arc<Item>) -> Result<()> {
    match top.present {
        Some(dir)
            if dir.kind == FileKind::Directory && identity(context, dir.ino).await?.is_some() => {}
        _ => return Ok(()),
    }
    let directories = || {
        top.all(context.namespace.meta())
            .try_filter(|item| std::future::ready(item.attr.kind == FileKind::Directory))
    };
    let mut sources = HashSet::new();
    let mut items = directories();
    let mut count = 0;
    while let Some(item) = items.try_next().await? {
        count += 1;
        if count > MAX_MERGED {
            let text = format!(
                "cannot merge more than {MAX_MERGED} directories into a directory store: copy them in parts"
            );
            return Err(Error::new(Code::TooLarge, text));
        }
        sources.extend(identity(context, item.attr.ino).await?);
        // It may mend a broken link. The copy reports a failure.
        let _ = item.directory(context).await;
    }
    let mut targets = HashMap::new();
    let mut items = directories();
    while let Some(item) = items.try_next().await? {
        let Ok(target) = item.directory(context).await else {
            continue;
        };
        let (source, Some(target)) = (
            identity(context, item.attr.ino).await?,
            identity(context, target).await?,
        ) else {
            continue;
        };
        // Both sides may have the same link.
        if sources.contains(&target) && source.as_ref() != Some(&target)
            || targets
                .insert(target, source.clone())
                .is_some_and(|other| source.is_none() || other != source)
        {
            let text = format!(
                "a link or bind mount leads the target of {} to another directory of this copy: remove it",
                item.path.escape_ascii()
            );
            return Err(Error::new(Code::InvalidArgument, text));
        }
    }
    Ok(())
}
