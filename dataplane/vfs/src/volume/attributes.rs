//! Attributes and extended attributes, of drafts and of what the masters know.

use super::{quota::Space, shared::Volume};
use crate::{
    draft::{Draft, DraftId},
    namespace::Leased,
};
use forebay_client::{Error, Result};
use forebay_types::{Attr, Code, FileKind, Ino, Name, Op, SetAttr, XattrChange, Xattrs};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// A file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Draft(DraftId),
    Inode(Ino),
}

impl Volume {
    /// `Stale`: it has ended.
    pub(super) fn draft(&self, id: DraftId) -> Result<Arc<Draft>> {
        let ended = || Error::new(Code::Stale, "the file is no longer written");
        self.drafts.get(id).ok_or_else(ended)
    }

    /// The attributes of a draft, if there is one with this id. Its inode is 0 until it is published.
    pub fn draft_attr(&self, id: DraftId) -> Option<Attr> {
        Some(self.drafts.get(id)?.attr())
    }

    /// Whether it is being written or dirty, and not under this name.
    pub fn is_written_elsewhere(&self, id: DraftId, dir: Ino, name: &Name) -> bool {
        let draft = self.drafts.get(id);
        draft.is_some_and(|draft| draft.is_written() && !draft.is_at(dir, name))
    }

    /// Whether it is unlinked or superseded, so that no name leads to it.
    pub fn has_lost_name(&self, id: DraftId) -> bool {
        self.drafts.get(id).is_some_and(|draft| !draft.has_name())
    }

    /// Its permission bits, without a call to the disk.
    pub fn draft_mode(&self, id: DraftId) -> Option<u16> {
        Some(self.drafts.get(id)?.mode())
    }

    pub async fn attr(&self, target: Target) -> Result<Leased<Attr>> {
        match target {
            Target::Draft(id) => Ok(Leased {
                value: self.draft(id)?.attr(),
                valid: Duration::ZERO,
            }),
            Target::Inode(ino) => {
                let attr = self.vfs().attr(ino).await?;
                let value = self.context.times.show(attr.value);
                Ok(Leased { value, ..attr })
            }
        }
    }

    pub async fn set_attr(&self, target: Target, set: SetAttr) -> Result<Attr> {
        match target {
            _ if set == SetAttr::default() => Ok(self.attr(target).await?.value),
            Target::Draft(id) => {
                let draft = self.draft(id)?;
                draft.change(|it| it.set_attr(set)).await?;
                Ok(draft.attr())
            }
            Target::Inode(ino) => {
                let none = || Error::new(Code::Internal, "no attributes were returned");
                let changed = self.change_inode(ino, Op::SetAttr { ino, set }).await?;
                let attr = changed.ok_or_else(none)?;
                if attr.kind == FileKind::Directory {
                    self.context.times.set(&attr, set.mtime_ns.is_some());
                }
                Ok(self.context.times.show(attr))
            }
        }
    }

    pub async fn xattrs(&self, target: Target) -> Result<Xattrs> {
        match target {
            Target::Draft(id) => Ok(self.draft(id)?.xattrs()),
            Target::Inode(ino) => {
                let attr = self.vfs().attr(ino).await?.value;
                self.vfs().xattrs(&attr).await
            }
        }
    }

    /// Sets or removes an extended attribute. Fails as [`Xattrs::change`] does.
    pub async fn set_xattr(&self, target: Target, change: XattrChange) -> Result<()> {
        match target {
            Target::Draft(id) => self.draft(id)?.change(|it| it.set_xattr(change)).await,
            Target::Inode(ino) => {
                let set = Op::SetXattr { ino, change };
                self.change_inode(ino, set).await.map(drop)
            }
        }
    }

    /// Has the masters change attributes. Drafts of the inode follow, so that their next content does not undo it.
    async fn change_inode(&self, ino: Ino, op: Op) -> Result<Option<Attr>> {
        let attr = self.vfs().change(ino, op.clone()).await?;
        for draft in self.drafts.all() {
            if draft.ino() == ino {
                draft.update(|it| it.follow_attributes(&op)).await;
            }
        }
        Ok(attr)
    }

    /// Of the quotas above a file or directory, the one with the least free space, as far as that is known by `deadline`.
    pub async fn space(&self, target: Target, deadline: Instant) -> Option<Space> {
        let key = async {
            let ino = match target {
                Target::Draft(id) => return self.drafts.get(id)?.key(),
                Target::Inode(ino) => ino,
            };
            if self.vfs().attr(ino).await.ok()?.value.kind == FileKind::Directory {
                return self.vfs().keys_in(ino).await.ok();
            }
            let file = self.namespace().file_ref(ino, true).await.ok()?;
            Some((file.mount, file.key))
        };
        let (mount, key) = tokio::time::timeout_at(deadline.into(), key).await.ok()??;
        self.quotas.space(mount, &key, deadline).await
    }
}
