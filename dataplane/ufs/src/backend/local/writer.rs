//! Changes to a directory. New content is [staged](super::staged) first.

use super::{
    file::{failed, is_absent},
    links::check_rename,
    modes,
    root::Root,
    store::LocalStore,
    version::{fingerprint, is_same_file},
};
use crate::{
    access::{View, replacing_mode},
    description::{Description, Detail},
    error::{Error, Result},
    under_store::UnderStore as _,
    writer::{
        Capabilities, ChangedAccess, Completed, CopySource, Deletion, Leftovers, Limits,
        ListedPart, ListedUpload, NewDirectory, NewObject, PART_SIZE, PROBE_PREFIX, Part,
        PartContent, Precondition, PropertiesFrom, Property, Relation, StoreWriter, Upload, unable,
    },
};
use async_trait::async_trait;
use forebay_types::{
    AccessChange, Code, Fingerprint,
    object::{Receipt, is_encryption},
};
use rustix::{
    fs::{FileType, OFlags},
    io::Errno,
};
use std::{
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

/// How the names of files begin that are being written.
pub(super) const TEMPORARY_PREFIX: &str = ".forebay-upload-";

/// Whether a file is being written, or was when its writer was killed.
pub(super) fn is_upload(name: &[u8]) -> bool {
    name.starts_with(TEMPORARY_PREFIX.as_bytes())
}

pub(super) fn at(what: &str, path: &Path, error: &io::Error) -> Error {
    let errno = Errno::from_io_error(error).unwrap_or(Errno::IO);
    let code = match errno {
        Errno::NOSPC | Errno::DQUOT => Code::NoSpace,
        Errno::NOTEMPTY => Code::NotEmpty,
        Errno::EXIST => Code::AlreadyExists,
        // Another file system is mounted below the root.
        Errno::XDEV => Code::Unsupported,
        errno => return failed(what, path, errno),
    };
    Error::caused(code, format!("cannot {what} {}", path.display()), errno)
}

pub(super) fn changed(path: &Path) -> Error {
    let text = format!("cannot write {}: it has changed", path.display());
    Error::new(Code::Stale, text)
}

/// The fingerprint of a file, if there is one.
pub(super) fn present(root: &Root, path: &Path) -> Result<Option<Fingerprint>> {
    match root.stat(path) {
        Ok(stat) => Ok(Some(fingerprint(&stat))),
        Err(errno) if is_absent(errno) => Ok(None),
        Err(errno) => Err(failed("stat", path, errno)),
    }
}

/// Gives the file `from` the name `target`, if what is expected is there.
pub(super) fn take_place(
    root: &Root,
    from: &Path,
    target: &Path,
    condition: Option<&Precondition>,
) -> Result<()> {
    let taken = match condition {
        None => root.rename(from, target),
        Some(Precondition::Absent) => match root.hard_link(from, target) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                return Err(changed(target));
            }
            linked => linked.and_then(|()| root.remove_file(from)),
        },
        Some(Precondition::Version(expected))
            if present(root, target)?.as_ref() == Some(expected) =>
        {
            root.rename(from, target)
        }
        Some(Precondition::Version(_)) => return Err(changed(target)),
    };
    taken.map_err(|error| at("write", target, &error))
}

/// Deletes what processes that were killed have left in a directory that is empty otherwise: listings do not
/// show it.
fn remove_uploads(root: &Root, directory: &Path) -> io::Result<()> {
    let mut uploads = Vec::new();
    for entry in root.entries(directory)? {
        let (path, _) = entry?;
        if !is_upload(path.file_name().unwrap_or_default().as_encoded_bytes()) {
            return Ok(());
        }
        uploads.push(path);
    }
    uploads.iter().try_for_each(|path| root.remove_file(path))
}

pub(super) fn sync_directory_of(root: &Root, path: &Path) -> Result<()> {
    let directory = path.parent().unwrap_or(path);
    let synced = root
        .file(directory, OFlags::RDONLY)
        .and_then(|directory| directory.sync_all());
    match synced {
        // Another process has removed or renamed it since the change, which has happened all the same.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        synced => synced.map_err(|error| at("write", directory, &error)),
    }
}

/// What a new file takes its mode from. `None`: it is that of a client.
fn model(properties: PropertiesFrom<'_>) -> Result<Option<Description>> {
    match properties {
        PropertiesFrom::Replaced => Ok(Some(Description::default())),
        PropertiesFrom::Original(original) => Ok(Some(original.clone())),
        PropertiesFrom::Client { headers, .. }
            if headers.keys().any(|name| is_encryption(name)) =>
        {
            Err(unable("encrypt files"))
        }
        PropertiesFrom::Client { .. } => Ok(None),
    }
}

/// Whether its parts can have any size, and are therefore [kept apart](super::parts).
fn is_of_client(upload: &Upload) -> bool {
    !is_upload(upload.id.as_bytes())
}

impl LocalStore {
    pub(super) fn target(&self, key: &[u8]) -> Result<PathBuf> {
        self.path(key).map_err(|_| {
            let text = format!("'{}' cannot be the path of a file", key.escape_ascii());
            Error::new(Code::InvalidArgument, text)
        })
    }

    /// The path of a directory, whose prefix ends in `/`.
    pub(super) fn directory(&self, prefix: &[u8]) -> Result<PathBuf> {
        self.target(prefix.strip_suffix(b"/").unwrap_or(prefix))
    }

    /// Refuses to delete through a linked directory: a mount shows no link, so `rm -r` would empty what it leads to.
    pub(super) fn require_direct(&self, path: &Path) -> Result<()> {
        let name = path.file_name().unwrap_or_default().as_encoded_bytes();
        let real = |dir: &Path| {
            self.root
                .canonicalize(dir)
                .map_err(|error| at("find", dir, &error))
        };
        let named = path.parent().unwrap_or(path);
        let parent = real(named)?;
        if parent.strip_prefix(real(&self.root.path)?) == named.strip_prefix(&self.root.path)
            || name.starts_with(PROBE_PREFIX.as_bytes())
        {
            return Ok(());
        }
        let text = format!(
            "cannot delete {}: a link leads to {}: delete it there, or mount that directory",
            path.display(),
            parent.display()
        );
        Err(Error::new(Code::PermissionDenied, text))
    }

    /// Gives a file that is about to be renamed the owner of the file that it replaces, and no further permissions.
    fn keep_private(&self, source: &Path, target: &Path) -> io::Result<()> {
        let (_, replaced) = modes::find(&self.root, &self.root.enter(OFlags::PATH)?, target)?;
        let Ok(file) = self.root.file_to_change(source, OFlags::RDONLY) else {
            // It is a link, or Forebay has not written it.
            return Ok(());
        };
        let change = AccessChange {
            mode: Some(replacing_mode(
                file.metadata()?.mode() as u16,
                replaced.mode,
            )),
            ..AccessChange::of_new(replaced)
        };
        modes::set(&file, change)
    }

    /// See [`StoreWriter::change_access`].
    fn change_mode(
        &self,
        path: &Path,
        expected: Option<&Fingerprint>,
        mut change: AccessChange,
    ) -> Result<ChangedAccess> {
        // As a write does, this leaves the target of a link unchanged.
        if *path != *self.root.path && self.root.is_link(path) {
            return Ok(ChangedAccess::default());
        }
        let unable = |error| at("change the mode or owner of", path, &error);
        let _alone = self.publishing.lock();
        let file = self
            .root
            .file_to_change(path, OFlags::RDONLY)
            .map_err(unable)?;
        let stat = || rustix::fs::fstat(&file).map_err(|errno| failed("stat", path, errno));
        let before = stat()?;
        let is_directory = FileType::from_raw_mode(before.st_mode) == FileType::Directory;
        if expected.map_or(!is_directory, |expected| *expected != fingerprint(&before)) {
            return Err(changed(path));
        }
        if self.view == View::Pods {
            // Programs cannot keep a bit that they do not see.
            let kept = before.st_mode as u16 & modes::SETGID;
            change.mode = change.mode.map(|mode| mode | kept);
        }
        modes::change(&file, change)
            .and_then(|()| file.sync_all())
            .map_err(unable)?;
        let after = fingerprint(&stat()?);
        let found = self.look_up(&self.open_root()?, path);
        if expected.is_some_and(|expected| !is_same_file(expected, &after)) {
            return Err(changed(path));
        }
        Ok(ChangedAccess {
            access: found.ok().and_then(|(_, access)| access),
            version: expected.and(Some(after)),
        })
    }

    /// Runs a change on a thread for blocking work.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&LocalStore) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.counter.write();
        let store = self.clone();
        self.threads
            .run(move || store.require_mounted().and_then(|()| change(&store)))
            .await
    }
}

#[async_trait]
impl StoreWriter for LocalStore {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            limits: Limits::NONE,
            max_copy: u64::MAX,
            copies_parts: false,
            creates_exclusively: true,
            has_safe_deletes: false,
            has_safe_renames: true,
            has_tags: false,
            serves_gateways: true,
        }
    }

    fn relation(&self, object: &Description) -> Relation {
        Relation::foreign(object.dropped_by(modes::SERVICE, false))
    }

    async fn enforces_conditions(&self) -> Result<bool> {
        Ok(true)
    }

    async fn put(&self, object: NewObject<'_>) -> Result<Receipt> {
        let Some(original) = model(object.properties)? else {
            return self.put_for_client(object).await;
        };
        let key = object.key.to_vec();
        let condition = object.condition.cloned();
        let content = object.content.whole()?;
        let access = object.access;
        let put = move |store: &LocalStore| {
            let (upload, path, file) = store.start_like(&key, original, access.mode)?;
            let upload = Upload { access, ..upload };
            match file.write_all_at(&content, 0) {
                Ok(()) => store.publish_like(&upload, condition.as_ref()),
                Err(error) => {
                    let _ = store.root.remove_file(&path);
                    Err(at("write", &path, &error))
                }
            }
        };
        Ok(self.change(put).await?.into())
    }

    async fn create_upload(&self, key: &[u8], properties: PropertiesFrom<'_>) -> Result<Upload> {
        let original = model(properties)?;
        if let PropertiesFrom::Client { headers, .. } = properties {
            return self.start_parts(key, headers).await;
        }
        let key = key.to_vec();
        // The mode of a program's file is only known at the end.
        let mode = matches!(properties, PropertiesFrom::Replaced).then_some(0o644);
        self.change(move |store| {
            Ok(store
                .start_like(&key, original.unwrap_or_default(), mode)?
                .0)
        })
        .await
    }

    async fn upload_part(
        &self,
        upload: &Upload,
        number: u32,
        content: PartContent<'_>,
    ) -> Result<Part> {
        if is_of_client(upload) {
            return self.keep_part(upload, number, content.sent()?).await;
        }
        let offset = u64::from(number - 1) * PART_SIZE;
        self.write_at(upload, offset, content.sent()?.whole()?)
            .await?;
        Ok(Part::new(number, ""))
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: Option<&Precondition>,
    ) -> Result<Completed> {
        if is_of_client(upload) {
            return self.join_parts(upload, parts, condition).await;
        }
        let upload = upload.clone();
        let condition = condition.cloned();
        let finish = move |store: &LocalStore| store.publish_like(&upload, condition.as_ref());
        Ok(self.change(finish).await?.into())
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<bool> {
        if is_of_client(upload) {
            return self.drop_parts(upload).await;
        }
        let path = self.draft(upload)?;
        let abort = move |store: &LocalStore| match store.root.remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(at("delete", &path, &error))
            }
            removed => Ok(removed.is_ok()),
        };
        self.change(abort).await
    }

    async fn list_parts(&self, upload: &Upload) -> Result<Vec<ListedPart>> {
        self.kept_parts(upload).await
    }

    async fn list_uploads(&self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        self.uploads_of_clients(prefix).await
    }

    async fn copy(
        &self,
        from: CopySource<'_>,
        expected: &Fingerprint,
        to: &[u8],
    ) -> Result<Receipt> {
        let (from, condition) = from.own()?;
        let source = self.target(from)?;
        let original = self.describe(from, None, Detail::All).await?;
        let upload = self
            .create_upload(to, PropertiesFrom::Original(&original))
            .await?;
        let copied = self.copy_content(&source, expected, &upload).await;
        if copied.is_err() {
            let _ = self.abort_upload(&upload).await;
        }
        copied?;
        let copy = self.complete_upload(&upload, &[], Some(condition)).await?;
        Ok(copy.version.into())
    }

    async fn set_property(&self, key: &[u8], property: Property<'_>) -> Result<()> {
        let Property::Mode(original) = property else {
            return Err(unable("keep tags"));
        };
        let path = self.target(key)?;
        let original = original.clone();
        self.change(move |store| {
            store
                .initialize(&path, Some(&original), AccessChange::default())
                .map_err(|error| at("write", &path, &error))
        })
        .await
    }

    async fn change_access(
        &self,
        key: &[u8],
        expected: Option<&Fingerprint>,
        change: AccessChange,
    ) -> Result<ChangedAccess> {
        let path = self.path_or_root(key.strip_suffix(b"/").unwrap_or(key))?;
        let expected = expected.cloned();
        self.change(move |store| store.change_mode(&path, expected.as_ref(), change))
            .await
    }

    async fn delete(&self, key: &[u8], deletion: Deletion<'_>) -> Result<()> {
        let path = self.target(key)?;
        let expected = deletion.expected().clone();
        let delete = move |store: &LocalStore| match present(&store.root, &path)? {
            None => Ok(()),
            Some(found) if found != expected => Err(changed(&path)),
            Some(_) => {
                store.require_direct(&path)?;
                store
                    .root
                    .remove_file(&path)
                    .map_err(|error| at("delete", &path, &error))?;
                sync_directory_of(&store.root, &path)
            }
        };
        self.change(delete).await
    }

    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let source = self.target(from)?;
        let target = self.target(to)?;
        let expected = expected.clone();
        let condition = condition.clone();
        let rename = move |store: &LocalStore| {
            let _alone = store.publishing.lock();
            if present(&store.root, &source)?.as_ref() != Some(&expected) {
                return Err(changed(&source));
            }
            check_rename(&store.root, &source, &target)?;
            if let Precondition::Version(replaced) = &condition
                && store.view != View::Store
                && present(&store.root, &target)?.as_ref() == Some(replaced)
            {
                store
                    .keep_private(&source, &target)
                    .map_err(|error| at("rename", &source, &error))?;
            }
            take_place(&store.root, &source, &target, Some(&condition))?;
            // The kernel does nothing for two hard links to one file.
            if condition == Precondition::Version(expected.clone())
                && store
                    .root
                    .metadata(&source)
                    .is_ok_and(|left| left.nlink() > 1)
            {
                store
                    .root
                    .remove_file(&source)
                    .map_err(|error| at("delete", &source, &error))?;
            }
            sync_directory_of(&store.root, &target)?;
            sync_directory_of(&store.root, &source)?;
            // The rename has happened, even if another process has replaced or removed the file since. The version that was
            // moved is then outdated, like any that others overwrite.
            let moved = present(&store.root, &target)?;
            Ok(moved
                .filter(|moved| is_same_file(moved, &expected))
                .unwrap_or(expected))
        };
        self.change(rename).await
    }

    async fn rename_directory(&self, from: &[u8], to: &[u8]) -> Result<bool> {
        let source = self.directory(from)?;
        let target = self.directory(to)?;
        let rename = move |store: &LocalStore| {
            check_rename(&store.root, &source, &target)?;
            match remove_uploads(&store.root, &target) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(at("write", &target, &error));
                }
                _ => {}
            }
            store
                .root
                .rename(&source, &target)
                .map_err(|error| at("rename", &source, &error))?;
            sync_directory_of(&store.root, &target)?;
            sync_directory_of(&store.root, &source)
        };
        self.change(rename).await.map(|()| true)
    }

    async fn create_directory(&self, prefix: &[u8]) -> Result<()> {
        let path = self.directory(prefix)?;
        let create = move |store: &LocalStore| {
            store
                .root
                .create_dir_all(&path)
                .map_err(|error| at("create", &path, &error))?;
            sync_directory_of(&store.root, &path)
        };
        self.change(create).await
    }

    async fn create_directory_as(&self, prefix: &[u8], new: NewDirectory<'_>) -> Result<bool> {
        let NewDirectory {
            access,
            is_repeated,
            ..
        } = new;
        let path = self.directory(prefix)?;
        let create = move |store: &LocalStore| {
            let create = || {
                store.root.create_dir_all(path.parent().unwrap_or(&path))?;
                let is_new = store.root.create_dir(&path, 0o700)?;
                if is_new {
                    store.initialize(&path, None, AccessChange::of_new(access))?;
                }
                Ok(is_new)
            };
            let is_new = create().map_err(|error| at("create", &path, &error))?;
            sync_directory_of(&store.root, &path).map(|()| is_new || is_repeated)
        };
        self.change(create).await
    }

    async fn remove_directory(&self, prefix: &[u8], leftovers: Leftovers) -> Result<()> {
        let path = self.directory(prefix)?;
        let remove = move |store: &LocalStore| {
            if leftovers == Leftovers::Keep {
                // It has entries, is gone, or is a link or a mount point.
                let _ = store.root.remove_dir(&path);
                return Ok(());
            }
            if store.root.stat(&path).is_ok() {
                store.require_direct(&path)?;
            }
            match remove_uploads(&store.root, &path).and_then(|()| store.root.remove_dir(&path)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    Err(at("delete", &path, &error))
                }
                _ => sync_directory_of(&store.root, &path),
            }
        };
        self.change(remove).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs, os::unix::fs::symlink};

    #[tokio::test]
    async fn a_rename_succeeds_although_another_process_follows_it_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let store = LocalStore::new(dir.path().to_owned());
        let [old, from, to] = ["old", "old/from", "to"].map(|name| dir.path().join(name));
        for _ in 0..50 {
            fs::create_dir(&old).unwrap();
            fs::write(&from, "x").unwrap();
            let version = store.stat(b"old/from").await.unwrap().fingerprint;
            let old = old.clone();
            let to = to.clone();
            let follower = std::thread::spawn(move || {
                while fs::remove_dir(&old).is_err() {
                    std::thread::yield_now();
                }
                fs::remove_file(to).unwrap();
            });
            let renamed = store.rename(b"old/from", &version, b"to", &Precondition::Absent);
            assert!(is_same_file(&renamed.await.unwrap(), &version));
            follower.join().unwrap();
        }
    }

    #[tokio::test]
    async fn nothing_is_deleted_through_a_link_that_leaves_the_store() {
        let dir = tempfile::tempdir().unwrap();
        let [root, shared, alias] = ["root", "shared", "alias"].map(|name| dir.path().join(name));
        for top in [&root, &shared] {
            fs::create_dir_all(top.join("empty")).unwrap();
            fs::write(top.join("file"), "x").unwrap();
        }
        symlink(&shared, root.join("link")).unwrap();
        symlink(&root, &alias).unwrap();
        let store = LocalStore::new(alias);
        let delete = async |key: &[u8]| {
            store
                .delete(key, Deletion::Only(&store.stat(key).await?.fingerprint))
                .await
        };
        for refused in [
            delete(b"link/file").await,
            store
                .remove_directory(b"link/empty/", Leftovers::Delete)
                .await,
        ] {
            assert_eq!(refused.unwrap_err().code, Code::PermissionDenied);
        }
        assert_eq!(fs::read_dir(shared).unwrap().count(), 2);
        delete(b"file").await.unwrap();
    }
}
