//! Changes to a directory. Content is written to a hidden file beside its target, and takes its place once
//! it is on the disk.

use super::{
    file::{failed, fingerprint, is_absent, is_same_file},
    links::check_rename,
    modes,
    root::Root,
    store::LocalStore,
};
use crate::{
    description::Description,
    error::{Error, Result},
    object_api::ObjectApi,
    writer::{PART_SIZE, PROBE_PREFIX, Part, Precondition, Request, StoreWriter, Upload},
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use rustix::{fs::OFlags, io::Errno};
use std::{
    fs::File,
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

fn changed(path: &Path) -> Error {
    let text = format!("cannot write {}: it has changed", path.display());
    Error::new(Code::Stale, text)
}

/// The fingerprint of a file, if there is one.
fn present(root: &Root, path: &Path) -> Result<Option<Fingerprint>> {
    match root.stat(path) {
        Ok(stat) => Ok(Some(fingerprint(&stat))),
        Err(errno) if is_absent(errno) => Ok(None),
        Err(errno) => Err(failed("stat", path, errno)),
    }
}

/// Gives the file `from` the name `target`, if what is expected is there.
fn take_place(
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

fn sync_directory_of(root: &Root, path: &Path) -> Result<()> {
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

impl LocalStore {
    fn target(&self, key: &[u8]) -> Result<PathBuf> {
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
    fn require_direct(&self, path: &Path) -> Result<()> {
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

    /// The hidden file of an upload.
    fn draft(&self, upload: &Upload) -> Result<PathBuf> {
        Ok(self.target(&upload.key)?.with_file_name(&upload.id))
    }

    /// Creates the hidden file of a new upload.
    pub(super) fn start(&self, key: &[u8]) -> Result<(Upload, PathBuf, File)> {
        let mark = format!("{:032x}", rand::random::<u128>());
        let upload = Upload {
            key: Bytes::copy_from_slice(key),
            id: format!("{TEMPORARY_PREFIX}{mark}"),
            mark,
            original: None,
        };
        let path = self.draft(&upload)?;
        let directory = path.parent().expect("it is below the root");
        let create = || {
            self.root
                .create_dir_all(directory)
                .and_then(|()| self.root.create_new(&path))
        };
        // An empty directory may be pruned between the two.
        let created = create().or_else(|_| create());
        let file = created.map_err(|error| at("write", &path, &error))?;
        Ok((upload, path, file))
    }

    /// The same with the mode of `original` if that is a file, else of the file that it will replace.
    fn start_like(&self, key: &[u8], original: Description) -> Result<(Upload, PathBuf, File)> {
        let original = match original.owner {
            Some(_) => Some(original),
            None => modes::describe(&self.root, &self.target(key)?)
                .ok()
                .map(Description::edited),
        };
        let (upload, path, file) = self.start(key)?;
        if let Some(original) = &original {
            modes::apply(&file, original, 0o600).map_err(|error| at("write", &path, &error))?;
        }
        Ok((
            Upload {
                original: original.map(Box::new),
                ..upload
            },
            path,
            file,
        ))
    }

    /// Ends what [`LocalStore::start_like`] has begun.
    fn publish_like(&self, upload: &Upload, condition: &Precondition) -> Result<Fingerprint> {
        let path = self.draft(upload)?;
        if let Some(original) = &upload.original {
            self.root
                .file(&path, OFlags::RDONLY)
                .and_then(|file| modes::apply(&file, original, 0))
                .map_err(|error| at("write", &path, &error))?;
        }
        self.publish(&path, &upload.key, Some(condition))
    }

    /// Gives a written file its place; removes it if that fails.
    pub(super) fn publish(
        &self,
        draft: &Path,
        key: &[u8],
        condition: Option<&Precondition>,
    ) -> Result<Fingerprint> {
        let published = self.try_publish(draft, key, condition);
        if published.is_err() {
            let _ = self.root.remove_file(draft);
        }
        published
    }

    fn try_publish(
        &self,
        draft: &Path,
        key: &[u8],
        condition: Option<&Precondition>,
    ) -> Result<Fingerprint> {
        let target = self.target(key)?;
        let written = self
            .root
            .file(draft, OFlags::RDONLY)
            .and_then(|file| file.sync_all().map(|()| file));
        let file = written.map_err(|error| at("write", draft, &error))?;
        let _alone = self.publishing.lock();
        take_place(&self.root, draft, &target, condition)?;
        sync_directory_of(&self.root, &target)?;
        let stat = rustix::fs::fstat(&file).map_err(|errno| failed("stat", &target, errno))?;
        Ok(fingerprint(&stat))
    }

    /// Copies a file piece by piece: the time of each is limited.
    async fn copy_content(
        &self,
        source: &Path,
        expected: &Fingerprint,
        upload: &Upload,
    ) -> Result<()> {
        for number in 0..expected.size.div_ceil(PART_SIZE) {
            let (from, offset) = (source.to_owned(), number * PART_SIZE);
            let length = PART_SIZE.min(expected.size - offset) as usize;
            let read = move |store: &LocalStore| {
                let mut piece = vec![0; length];
                let read = store
                    .root
                    .file(&from, OFlags::RDONLY)
                    .and_then(|file| file.read_exact_at(&mut piece, offset));
                read.map_err(|error| at("read", &from, &error))?;
                Ok(piece)
            };
            let piece = self.change(read).await?;
            self.upload_part(upload, number as u32, piece.into())
                .await?;
        }
        let (source, expected) = (source.to_owned(), expected.clone());
        let compare = move |store: &LocalStore| match present(&store.root, &source)? {
            Some(found) if found == expected => Ok(()),
            _ => Err(changed(&source)),
        };
        self.change(compare).await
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
    fn object_api(&self) -> Option<&dyn ObjectApi> {
        Some(self)
    }

    fn spares_later_versions(&self, request: Request) -> bool {
        request == Request::Rename
    }

    fn drops(&self, original: &Description) -> Vec<&'static str> {
        original.dropped_by(modes::SERVICE, false)
    }

    async fn copy_mode(&self, key: &[u8], original: &Description) -> Result<()> {
        let (path, original) = (self.target(key)?, original.clone());
        // Its files have yet to be written.
        self.change(move |store| {
            store
                .root
                .file(&path, OFlags::RDONLY)
                .and_then(|dir| modes::apply(&dir, &original, 0o700))
                .map_err(|error| at("write", &path, &error))
        })
        .await
    }

    async fn remove_link(&self, key: &[u8]) -> Result<()> {
        let path = self.target(key)?;
        self.change(move |store| {
            if !store.root.is_link(&path) {
                return Err(changed(&path));
            }
            store.require_direct(&path)?;
            store
                .root
                .remove_file(&path)
                .map_err(|error| at("delete", &path, &error))
        })
        .await
    }

    async fn put(
        &self,
        key: &[u8],
        content: Bytes,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        self.put_with(key, content, &Description::default(), condition)
            .await
    }

    async fn put_with(
        &self,
        key: &[u8],
        content: Bytes,
        original: &Description,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (key, original, condition) = (key.to_vec(), original.clone(), condition.clone());
        let put = move |store: &LocalStore| {
            let (upload, path, file) = store.start_like(&key, original)?;
            match file.write_all_at(&content, 0) {
                Ok(()) => store.publish_like(&upload, &condition),
                Err(error) => {
                    let _ = store.root.remove_file(&path);
                    Err(at("write", &path, &error))
                }
            }
        };
        self.change(put).await
    }

    async fn create_upload(&self, key: &[u8]) -> Result<Upload> {
        self.create_upload_with(key, &Description::default()).await
    }

    async fn create_upload_with(&self, key: &[u8], original: &Description) -> Result<Upload> {
        let (key, original) = (key.to_vec(), original.clone());
        self.change(move |store| Ok(store.start_like(&key, original)?.0))
            .await
    }

    async fn upload_part(&self, upload: &Upload, number: u32, content: Bytes) -> Result<Part> {
        let path = self.draft(upload)?;
        let write = move |store: &LocalStore| {
            let opened = store.root.file(&path, OFlags::WRONLY);
            let offset = u64::from(number) * PART_SIZE;
            let written = opened.and_then(|file| {
                file.write_all_at(&content, offset)?;
                file.sync_data()
            });
            written.map_err(|error| at("write", &path, &error))
        };
        self.change(write).await?;
        let id = number.to_string();
        Ok(Part { number, id })
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        _parts: &[Part],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (upload, condition) = (upload.clone(), condition.clone());
        let finish = move |store: &LocalStore| store.publish_like(&upload, &condition);
        self.change(finish).await
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<()> {
        let path = self.draft(upload)?;
        let abort = move |store: &LocalStore| match store.root.remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(at("delete", &path, &error))
            }
            _ => Ok(()),
        };
        self.change(abort).await
    }

    async fn copy(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (source, expected) = (self.target(from)?, expected.clone());
        let upload = self
            .create_upload_with(to, &crate::UnderStore::describe(self, from).await?)
            .await?;
        let copied = self.copy_content(&source, &expected, &upload).await;
        if copied.is_err() {
            let _ = self.abort_upload(&upload).await;
        }
        copied?;
        self.complete_upload(&upload, &[], condition).await
    }

    async fn delete(&self, key: &[u8], expected: &Fingerprint) -> Result<()> {
        let (path, expected) = (self.target(key)?, expected.clone());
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
        let (source, target) = (self.target(from)?, self.target(to)?);
        let (expected, condition) = (expected.clone(), condition.clone());
        let rename = move |store: &LocalStore| {
            let _alone = store.publishing.lock();
            if present(&store.root, &source)?.as_ref() != Some(&expected) {
                return Err(changed(&source));
            }
            check_rename(&store.root, &source, &target)?;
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
        let (source, target) = (self.directory(from)?, self.directory(to)?);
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

    async fn remove_directory(&self, prefix: &[u8]) -> Result<()> {
        let path = self.directory(prefix)?;
        let remove = move |store: &LocalStore| {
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
    use crate::UnderStore as _;
    use std::fs;
    use std::os::unix::fs::symlink;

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
        let delete =
            async |key: &[u8]| store.delete(key, &store.stat(key).await?.fingerprint).await;
        for refused in [
            delete(b"link/file").await,
            store.remove_directory(b"link/empty/").await,
        ] {
            assert_eq!(refused.unwrap_err().code, Code::PermissionDenied);
        }
        assert_eq!(fs::read_dir(shared).unwrap().count(), 2);
        delete(b"file").await.unwrap();
    }
}
