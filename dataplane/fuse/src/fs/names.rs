//! Requests that create, remove or move names without opening a file.

use super::{
    failure::{Failure, Result},
    file_system::Fs,
    links,
    mount_root::Location,
    open_drafts::id,
    request::RequestId,
};
use crate::inodes::{Backing, is_link, master_ino};
use forebay_types::{Access, Attr, Code, Ino, Special};
use forebay_vfs::{Data, NewFile, Place, Served, Target};
use futures::{FutureExt as _, StreamExt as _, future::OptionFuture, stream};
use std::sync::Once;

/// A directory and a name, as the kernel knows them.
type Entry<'a> = (Ino, &'a [u8]);

impl<B: Backing> Fs<B> {
    /// Creates a directory.
    pub async fn mkdir(&self, parent: Ino, name: &[u8], access: Access) -> Result<Attr> {
        let place = self.place(parent, name).await?;
        Ok(self.volume().create_dir(place, access).await?)
    }

    /// Creates a special or an empty file.
    pub async fn mknod(
        &self,
        entry: Entry<'_>,
        access: Access,
        special: Option<Special>,
    ) -> Result<Attr> {
        let place = self.place(entry.0, entry.1).await?;
        let is_device = matches!(
            special,
            Some(Special::CharacterDevice(_) | Special::BlockDevice(_))
        );
        if is_device && !self.volume().mount_of(place.0).await?.1 {
            return Err(Failure::only_in_scratch("devices"));
        }
        self.publish_new(place, access, special, &[]).await?;
        self.made(entry).await
    }

    /// Creates a symbolic link.
    pub async fn symlink(&self, entry: Entry<'_>, target: &[u8], access: Access) -> Result<Attr> {
        let (dir, name) = self.place(entry.0, entry.1).await?;
        let place = (dir, links::stored_as(&name, true)?);
        self.publish_new(place, access, None, target).await?;
        self.made(entry).await
    }

    async fn publish_new(
        &self,
        (dir, name): Place,
        access: Access,
        special: Option<Special>,
        content: &[u8],
    ) -> Result<()> {
        let new = NewFile {
            dir,
            name: Some(name),
            access,
            special,
            is_exclusive: true,
        };
        let node = self.drafts.nodes.allocate();
        let writer = self.volume().create(id(node), new).await?;
        let committed = async {
            if !content.is_empty() {
                writer.write(0, content).await?;
            }
            writer.commit().await
        };
        if let Err(error) = committed.await {
            writer.abort().await;
            return Err(error.into());
        }
        Ok(writer.close().await?)
    }

    /// What a request has just made.
    async fn made(&self, (parent, name): Entry<'_>) -> Result<Attr> {
        let found = self.lookup(parent, name).await?.value;
        let text = || format!("'{}' was removed", name.escape_ascii());
        Ok(found
            .ok_or_else(|| Failure::of(Code::NotFound, text()))?
            .attr)
    }

    /// What a predecessor of this process has made, if that is why a repeated request has failed.
    pub async fn unless_made(
        &self,
        made: Result<Attr>,
        entry: Entry<'_>,
        request: RequestId,
    ) -> Result<Attr> {
        match made {
            Err(failure)
                if request.is_repeated() && failure.errno == Code::AlreadyExists.errno() =>
            {
                self.made(entry).await.map_err(|_| failure)
            }
            made => made,
        }
    }

    /// Where a link leads.
    pub async fn readlink(&self, node: Ino) -> Result<Data> {
        if !is_link(node) {
            let text = format!("inode {node} is no symbolic link");
            return Err(Failure::of(Code::InvalidArgument, text));
        }
        let link = self.volume().open(master_ino(node)).await?;
        Ok(link.read(0..links::TARGET).await?)
    }

    /// Gives a file another name, or a temporary file its first one.
    pub async fn hard_link(&self, node: Ino, entry: Entry<'_>, request: RequestId) -> Result<Attr> {
        let (dir, name) = self.place(entry.0, entry.1).await?;
        if request.is_repeated()
            && let Ok(made) = self.made(entry).await
        {
            return self.own_link(node, made).await;
        }
        let place = (dir, links::stored_as(&name, is_link(node))?);
        let link = |target: Target| self.volume().link(target, place.clone());
        match self.with_target(node, link).await {
            Err(failure) if failure.errno == Code::Unsupported.errno() => {
                // Git tries it for each object.
                static LOGGED: Once = Once::new();
                LOGGED.call_once(|| tracing::warn!("{failure}"));
                return Err(Failure::new(libc::EPERM, failure.message));
            }
            Err(failure)
                if request.is_repeated() && failure.errno == Code::AlreadyExists.errno() =>
            {
                return self.own_link(node, self.made(entry).await?).await;
            }
            linked => linked?,
        }
        self.made(entry).await
    }

    /// Fails unless what a repeated `link` finds is its own: programs on several nodes compete for names that way.
    async fn own_link(&self, node: Ino, found: Attr) -> Result<Attr> {
        let own = self.getattr(node).await?.value;
        if own.serial == found.serial || (own.size, own.mtime_ns) == (found.size, found.mtime_ns) {
            return Ok(found);
        }
        Err(Failure::of(
            Code::AlreadyExists,
            "another file has the name",
        ))
    }

    /// Removes an empty directory.
    pub async fn rmdir(&self, parent: Ino, name: &[u8]) -> Result<()> {
        let place = self.place(parent, name).await?;
        Ok(self.volume().remove_dir(place).await?)
    }

    /// Removes a file. Programs that have it open keep it.
    pub async fn unlink(&self, parent: Ino, name: &[u8], thread: u32) -> Result<()> {
        let (place, _) = links::resolve(self.volume(), self.place(parent, name).await?).await?;
        let _no_opening = self.volume().take_name(&place).await;
        self.keep_for_readers(&place).await?;
        let remove = |seen| self.volume().remove(place.clone(), seen);
        self.sparing(Some(&place), thread, remove).await
    }

    /// Gives a file that is about to lose its name a draft, if programs only read it. That keeps its attributes, for which
    /// the masters would show those of the next file with the name.
    async fn keep_for_readers(&self, place: &Place) -> Result<()> {
        let found = self.namespace().lookup(place.0, &place.1).await?.value;
        let Some((attr, node)) = found.and_then(|it| Some((it, self.mutable_node(it.ino)?))) else {
            return Ok(());
        };
        if !self.inodes().is_open(node)
            || self.is_written(node)
            || self.drafts.nodes.ino(node) != Some(attr.ino)
        {
            return Ok(());
        }
        match self.volume().follow_at(id(node), place, attr).await {
            Ok(draft) => {
                self.drafts.attach(node);
                drop(draft);
                // The last of them may have closed it meanwhile.
                self.drafts.settle(node).await;
                Ok(())
            }
            Err(error) if error.code.is_transient() => Err(error.into()),
            // It is gone already.
            Err(_) => Ok(()),
        }
    }

    /// Removes files of a directory at the same time, which the kernel would do one by one. Each name ends with a NUL byte.
    /// Those of directories, and missing ones, are left out.
    pub(super) async fn unlink_all(&self, parent: Ino, names: &[u8]) -> Result<()> {
        const AT_ONCE: usize = 64;
        // The kernel has checked only the permission to write.
        let mode = self.getattr(parent).await?.value.mode;
        if (mode & 0o222) >> 1 & !mode != 0 {
            return Err(Failure::of(
                Code::PermissionDenied,
                "the directory cannot be searched".to_owned(),
            ));
        }
        let mut removals = Vec::new();
        for name in names
            .split_inclusive(|byte| *byte == 0)
            .filter_map(|name| name.strip_suffix(&[0]))
        {
            let (dir, checked) = self.place(parent, name).await?;
            removals.push(
                async move {
                    let removed = self.unlink(parent, name, Served::ANYBODY).await;
                    self.namespace().report_change(dir, checked);
                    removed.or_else(|failure| {
                        if [libc::ENOENT, libc::EISDIR].contains(&failure.errno) {
                            Ok(())
                        } else {
                            Err(failure)
                        }
                    })
                }
                .boxed(),
            );
        }
        // The master must see that a file is the last one, or the directory of a bucket would vanish with it.
        let last = removals.pop();
        let mut running = stream::iter(removals)
            .buffer_unordered(AT_ONCE)
            .chain(stream::iter(last).buffered(1))
            .boxed();
        let mut result = Ok(());
        while let Some(removed) = running.next().await {
            result = result.and(removed);
        }
        result
    }

    /// Renames a file or a directory.
    pub async fn rename(
        &self,
        from: Entry<'_>,
        to: Entry<'_>,
        no_replace: bool,
        request: RequestId,
        thread: u32,
    ) -> Result<()> {
        self.move_lease(from, to);
        let from = self.place(from.0, from.1).await?;
        let to = self.place(to.0, to.1).await?;
        if !request.is_repeated() {
            return self
                .move_name(&from, &to, no_replace, request, thread)
                .await;
        }
        if self.finish_rename(&from, &to, request).await? {
            return Ok(());
        }
        // The target may be what the first attempt has left. The kernel has checked it before that.
        let moved = self.move_name(&from, &to, false, request, thread).await;
        let is_gone = |failure: &Failure| failure.errno == Code::NotFound.errno();
        // The first attempt may have been under way at the masters.
        if moved.as_ref().is_err_and(is_gone) && self.finish_rename(&from, &to, request).await? {
            return Ok(());
        }
        moved
    }

    async fn move_name(
        &self,
        from: &Place,
        to: &Place,
        no_replace: bool,
        request: RequestId,
        thread: u32,
    ) -> Result<()> {
        let volume = self.volume();
        let (from, is_link) = links::resolve(volume, from.clone()).await?;
        let stored = (to.0, links::stored_as(&to.1, is_link)?);
        // The kernel has locked both directories, so the order does not matter.
        let _source = volume.take_name(&from).await;
        let _target = OptionFuture::from((stored != from).then(|| volume.take_name(&stored))).await;
        if let Some(draft) = volume.draft_at(&from) {
            self.drafts.set_renamed(Ino(draft.0), request);
        }
        if !no_replace {
            self.keep_for_readers(&stored).await?;
        }
        let rename = |seen, source| volume.rename(&from, &stored, no_replace, seen, source);
        self.rename_sparing(&from, &stored, thread, rename).await?;
        links::remove_other(volume, to, is_link).await
    }

    /// Completes a rename if a predecessor of this process has made it; returns whether it has.
    async fn finish_rename(&self, from: &Place, to: &Place, request: RequestId) -> Result<bool> {
        let volume = self.volume();
        if links::resolve(volume, from.clone()).await?.1 {
            return Ok(false);
        }
        if let Some(draft) = volume.draft_at(from) {
            self.drafts.set_renamed(Ino(draft.0), request);
        }
        let moved = self.drafts.done(request).map(id);
        Ok(volume.finish_rename(from, to, moved).await?
            || (volume.lookup(from.0, &from.1).await?.value.is_none()
                && links::resolve(volume, to.clone()).await?.1))
    }

    /// Waits until the under store has followed the renames of large directories that concern this one. Other changes of
    /// names are safe when their calls return.
    pub async fn sync_directory(&self, node: Ino) -> Result<()> {
        let dir = self.root.locate(self.namespace(), master_ino(node));
        let Location::At(dir) = dir.await?.value else {
            return Ok(());
        };
        match self.namespace().await_renames(dir).await {
            // A directory that no longer exists has nothing to wait for.
            Err(error) if error.code != Code::NotFound => Err(Failure::from(error).of_saving()),
            _ => Ok(()),
        }
    }
}
