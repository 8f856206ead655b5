//! Files with several names, which only scratch mounts have.

use super::{Failure, Fs, Result, drafts::is_draft, request::RequestId};
use crate::inodes::{Backing, is_link};
use forebay_types::{Attr, Code, FileKind, Ino, Name, Op, SCRATCH_PREFIX};
use forebay_vfs::Draft;
use std::sync::Arc;

/// What a name leads to.
pub(super) struct Named {
    /// According to the masters.
    pub(super) attr: Option<Attr>,
    /// What is written there, maybe under another name, and its number.
    pub(super) written: Option<(Ino, Arc<Draft>)>,
}

impl Named {
    /// Whether it is a file with other names.
    pub(super) fn is_linked(&self) -> bool {
        let written = self.written.as_ref().map(|(_, draft)| draft.attr());
        self.attr.iter().chain(&written).any(is_linked)
    }

    fn draft(&self) -> Option<Arc<Draft>> {
        Some(self.written.as_ref()?.1.clone())
    }
}

/// Whether a file has several names.
pub(super) fn is_linked(attr: &Attr) -> bool {
    attr.kind == FileKind::File && attr.links > 1
}

impl<B: Backing> Fs<B> {
    pub(super) async fn named(&self, dir: Ino, name: &Name) -> Result<Named> {
        let attr = self.vfs.lookup(dir, name).await?.value;
        let elsewhere = || self.drafts.of_serial(attr.filter(is_linked)?.serial);
        let written = self.drafts.at(dir, name).or_else(elsewhere);
        Ok(Named { attr, written })
    }

    /// Whether a directory is in a scratch mount.
    pub(super) async fn is_scratch(&self, dir: Ino) -> Result<bool> {
        Ok(self.vfs.keys_in(dir).await?.1 == SCRATCH_PREFIX)
    }

    /// Stores a new file that the masters do not know yet.
    async fn introduce(&self, written: Option<&(Ino, Arc<Draft>)>) -> Result<()> {
        if let Some((ino, draft)) = written.filter(|(_, draft)| draft.ino() == Ino(0)) {
            self.vfs.write_through(draft).await?;
            self.record(*ino).await;
        }
        Ok(())
    }

    /// Applies an operation in a scratch mount that moves names of some files, and removes one of `victim`.
    pub(super) async fn change_names(
        &self,
        op: Op,
        moved: &[Named],
        victim: Option<&Named>,
    ) -> Result<()> {
        for file in moved {
            self.introduce(file.written.as_ref()).await?;
        }
        let all = || moved.iter().chain(victim);
        let files: Vec<_> = all().filter_map(|file| Some(file.attr?.ino)).collect();
        let drafts: Vec<_> = moved.iter().filter_map(Named::draft).collect();
        let victim_draft = victim.and_then(Named::draft);
        let changed = self
            .vfs
            .change_names(|| op, &files, &drafts, victim_draft.as_ref())
            .await;
        let written: Vec<_> = all()
            .map(|file| file.written.as_ref().map(|(ino, _)| *ino))
            .collect();
        self.record_all(written).await;
        Ok(changed.map(drop)?)
    }

    /// Gives a file another name.
    pub async fn hard_link(
        &self,
        ino: Ino,
        parent: Ino,
        name: &[u8],
        request: RequestId,
    ) -> Result<Attr> {
        let (dir, shown) = self.place(parent, name).await?;
        if !self.is_scratch(dir).await? {
            return Err(Failure::only_in_scratch("hard links"));
        }
        let file = self.cluster_ino(ino).await?;
        let written = match self.drafts.get(ino).filter(|_| is_draft(ino)) {
            Some(draft) => Some((ino, draft)),
            None => self
                .drafts
                .of_serial(self.vfs.attr(file).await?.value.serial),
        };
        self.introduce(written.as_ref()).await?;
        let (number, draft) = written.unzip();
        let stored = Fs::<B>::renamed(&shown, is_link(ino))?;
        let link = || Op::Link {
            ino: draft.as_ref().map_or(file, |draft| draft.ino()),
            parent: dir,
            name: stored,
        };
        let linked = self
            .vfs
            .change_names(link, &[file], draft.as_slice(), None)
            .await;
        self.record_all([number]).await;
        match linked {
            // It was replaced. The kernel looks both paths up again.
            Err(error) if error.code == Code::NotFound => {
                return Err(Failure::of(Code::Stale, error.message));
            }
            linked => {
                request
                    .unless_done(linked.map(drop).map_err(Failure::from), Code::AlreadyExists)?;
            }
        }
        let removed = || Failure::of(Code::NotFound, format!("'{shown}' was removed"));
        self.lookup(parent, name).await?.value.ok_or_else(removed)
    }
}
