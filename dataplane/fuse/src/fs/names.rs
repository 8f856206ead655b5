//! Requests that create directories, and remove or move names.

use super::{Failure, Fs, Result, hard_links::Named, request::RequestId};
use crate::inodes::Backing;
use forebay_types::{Access, Attr, Code, FileKind, Ino, Name, Op};
use forebay_vfs::Place;

impl<B: Backing> Fs<B> {
    /// Creates a directory.
    pub async fn mkdir(&self, parent: Ino, name: &[u8], access: Access) -> Result<Attr> {
        let (parent, name) = self.place(parent, name).await?;
        let mkdir = Op::Mkdir {
            parent,
            name,
            access,
        };
        let none = || Failure::of(Code::Internal, "a new directory has no attributes");
        self.namespace().apply(mkdir).await?.ok_or_else(none)
    }

    /// What a predecessor of this process has made, if that is why a repeated request has failed.
    pub async fn unless_made(
        &self,
        made: Result<Attr>,
        parent: Ino,
        name: &[u8],
        request: RequestId,
    ) -> Result<Attr> {
        match made {
            Err(failure)
                if request.is_repeated() && failure.errno == Code::AlreadyExists.errno() =>
            {
                self.lookup(parent, name).await?.value.ok_or(failure)
            }
            made => made,
        }
    }

    /// Removes an empty directory.
    pub async fn rmdir(&self, parent: Ino, name: &[u8]) -> Result<()> {
        let (parent, name) = self.place(parent, name).await?;
        self.check_unwritten(parent, &name).await?;
        let remove = Op::RemoveDir { parent, name };
        self.namespace().apply(remove).await?;
        Ok(())
    }

    /// Fails if a name leads to a directory with files that the masters may not know yet.
    async fn check_unwritten(&self, parent: Ino, name: &Name) -> Result<()> {
        let found = self.vfs.lookup(parent, name).await?.value;
        if found.is_some_and(|dir| self.drafts.any_in(dir.ino)) {
            let text = format!("a file is written in directory '{name}'");
            return Err(Failure::of(Code::NotEmpty, text));
        }
        Ok(())
    }

    /// Removes a file. Programs that have it open keep it.
    pub async fn unlink(&self, parent: Ino, name: &[u8]) -> Result<()> {
        let (parent, name) = self.place(parent, name).await?;
        let (name, _) = self.stored_name(parent, &name).await?;
        self.remove(parent, &name).await
    }

    /// The same by the masters' names.
    pub(super) async fn remove(&self, parent: Ino, name: &Name) -> Result<()> {
        let file = self.named(parent, name).await?;
        if file.is_linked() {
            let remove = Op::Remove {
                parent,
                name: name.clone(),
            };
            return self.change_names(remove, &[], Some(&file)).await;
        }
        self.keep_named(&file).await;
        let (ino, draft) = file.written.unzip();
        let removed = self.vfs.remove(parent, name, draft.as_ref()).await;
        self.record_all([ino]).await;
        removed?;
        if ino.is_some() {
            self.touched.note(parent);
        }
        Ok(())
    }

    /// Renames a file or a directory.
    pub async fn rename(
        &self,
        from: (Ino, &[u8]),
        to: (Ino, &[u8]),
        no_replace: bool,
        request: RequestId,
    ) -> Result<()> {
        let (from, target) = (
            self.place(from.0, from.1).await?,
            self.place(to.0, to.1).await?,
        );
        if !request.is_repeated() {
            return self.move_name(&from, &target, no_replace, request).await;
        }
        if self.finish_rename(&from, &target, request).await? {
            return Ok(());
        }
        // The target may be what the first attempt has left. The kernel has checked it before that.
        let moved = self.move_name(&from, &target, false, request).await;
        let is_gone = |failure: &Failure| failure.errno == Code::NotFound.errno();
        // The first attempt may have been under way at the masters.
        if moved.as_ref().is_err_and(is_gone) && self.finish_rename(&from, &target, request).await?
        {
            return Ok(());
        }
        moved
    }

    async fn move_name(
        &self,
        from: &Place,
        target: &Place,
        no_replace: bool,
        request: RequestId,
    ) -> Result<()> {
        let (name, is_link) = self.stored_name(from.0, &from.1).await?;
        let new_name = Fs::<B>::renamed(&target.1, is_link)?;
        let (from, to) = ((from.0, &name), (target.0, &new_name));
        let (moved, replaced) = (
            self.named(from.0, from.1).await?,
            self.named(to.0, to.1).await?,
        );
        let rename = Op::Rename {
            parent: from.0,
            name: from.1.clone(),
            new_parent: to.0,
            new_name: to.1.clone(),
            no_replace,
        };
        if let Some((ino, _)) = &moved.written {
            self.drafts.set_renamed(*ino, request);
        }
        if moved.is_linked() || replaced.is_linked() {
            self.change_names(rename, &[moved], Some(&replaced)).await?;
            return self.remove_other(target.0, &target.1, is_link).await;
        }
        self.keep_named(&moved).await;
        self.keep_named(&replaced).await;
        if let Some(dir) = moved.attr.filter(|attr| attr.kind == FileKind::Directory) {
            self.check_unwritten(to.0, to.1).await?;
            let (inos, open): (Vec<_>, Vec<_>) = self.drafts.all().into_iter().unzip();
            let renamed = self.vfs.rename_directory(rename, dir.ino, open);
            renamed.await?;
            self.record_all(inos.into_iter().map(Some)).await;
            return Ok(());
        }
        let (ino, draft) = self.drafts.at(from.0, from.1).unzip();
        let (replaced_ino, replaced) = self.drafts.at(to.0, to.1).unzip();
        let renamed = self
            .vfs
            .rename(from, to, no_replace, draft.as_ref(), replaced.as_ref());
        renamed.await?;
        if ino.is_some() {
            self.touched.note(from.0);
            self.touched.note(to.0);
        }
        self.record_all([replaced_ino, ino]).await;
        self.remove_other(target.0, &target.1, is_link).await
    }

    /// Completes a rename if a predecessor of this process has made it; returns whether it has.
    async fn finish_rename(&self, from: &Place, to: &Place, request: RequestId) -> Result<bool> {
        let moved = self.drafts.done(request);
        let drafts = self
            .drafts
            .all()
            .into_iter()
            .filter(|(_, draft)| draft.is_at(to.0, &to.1));
        let (arrived, replaced): (Vec<_>, Vec<_>) =
            drafts.partition(|(ino, _)| Some(*ino) == moved);
        let source = self.drafts.at(from.0, &from.1);
        if arrived.is_empty() {
            // The masters may never have known the file, so it is stored and renamed again.
            if source
                .as_ref()
                .is_some_and(|(_, draft)| draft.ino() == Ino(0))
                || self.vfs.lookup(from.0, &from.1).await?.value.is_some()
                || self.link(from.0, &from.1).await?.value.is_some()
            {
                return Ok(false);
            }
            let Some(attr) = self.vfs.lookup(to.0, &to.1).await?.value else {
                return Ok(self.link(to.0, &to.1).await?.value.is_some());
            };
            if attr.kind == FileKind::Directory {
                let (inos, open): (Vec<_>, Vec<_>) = self.drafts.all().into_iter().unzip();
                self.vfs.resume_rename(&open).await;
                self.record_all(inos.into_iter().map(Some)).await;
            }
            if let Some((ino, draft)) = &source {
                self.drafts.set_renamed(*ino, request);
                self.vfs.settle(draft, to.clone(), attr.ino).await?;
            }
        }
        for (ino, draft) in replaced {
            // It may have another name.
            if draft.attr().links < 2 || !self.vfs.find_name(&draft).await? {
                self.vfs.set_replaced(&draft).await;
            }
            self.record(ino).await;
        }
        self.record_all([source.map(|(ino, _)| ino)]).await;
        Ok(true)
    }

    async fn keep_named(&self, file: &Named) {
        if let Some(attr) = file.attr {
            self.keep_for_readers(attr.ino).await;
        }
    }

    /// Waits until the under store has followed the renames of large directories that concern this one. Other changes of
    /// names are safe when their calls return.
    pub async fn sync_directory(&self, ino: Ino) -> Result<()> {
        let renamed = self
            .namespace()
            .await_renames(self.cluster_ino(ino).await?)
            .await;
        match renamed {
            // A directory that no longer exists has nothing to wait for.
            Err(error) if error.code != Code::NotFound => Err(Failure::from(error).of_saving()),
            _ => Ok(()),
        }
    }
}
