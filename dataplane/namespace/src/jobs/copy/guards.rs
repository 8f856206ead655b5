//! What has to be known of the stores before a copy replaces files, or a move deletes them (decision 64).

use super::items::Item;
use crate::{
    change::run::{Anchor, require_apart},
    error::{Error, Result},
    jobs::Context,
};
use bytes::Bytes;
use forebay_types::{Code, FileKind, Ino, MountId, Name, Side};
use forebay_ufs::{Depth, UnderStore};
use std::sync::Arc;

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
    pub(super) async fn establish(context: &Context, top: &Item, deletes: bool) -> Result<Guards> {
        let (from, to) = (
            stored(context, top.from.0, &top.from.1)?,
            stored(context, top.above(context).await?, &top.to.1)?,
        );
        let (mut guards, runner, kind) =
            (Guards::default(), &context.through.runner, top.attr.kind);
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
            let (source, target) = (&from.prefix(kind)[..], &to.prefix(kind)[..]);
            let depth = if kind == FileKind::Directory {
                Depth::Recursive
            } else {
                Depth::Directory
            };
            require_apart((&*to.store, target), (&*from.store, source), depth).await?;
            for side in &sides {
                require_apart(
                    (&*runner.side(from.mount, *side)?, source),
                    (&*to.store, target),
                    depth,
                )
                .await?;
            }
        }
        for side in sides {
            for link in runner.side(from.mount, side)?.links(&from.key).await? {
                if link.key.len() >= from.key.len() {
                    guards.links.push((from.mount, side, link.key));
                } else if link.target.is_none() {
                    let text = format!(
                        "the link '{}' leads out of the store: use 'forebay fs cp', or mount that directory",
                        link.key.escape_ascii()
                    );
                    return Err(Error::new(Code::PermissionDenied, text));
                }
            }
        }
        Ok(guards)
    }
}
