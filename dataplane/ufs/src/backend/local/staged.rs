//! Writes content to a hidden file beside its target, whose place it takes once it is on the disk.

use super::{
    file::failed,
    modes,
    store::LocalStore,
    version::fingerprint,
    writer::{TEMPORARY_PREFIX, at, changed, present, sync_directory_of, take_place},
};
use crate::{
    description::Description,
    error::Result,
    writer::{PART_SIZE, Precondition, Upload},
};
use bytes::Bytes;
use forebay_types::{AccessChange, Fingerprint};
use rustix::fs::OFlags;
use std::{
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

impl LocalStore {
    /// The hidden file of an upload.
    pub(super) fn draft(&self, upload: &Upload) -> Result<PathBuf> {
        Ok(self.target(&upload.key)?.with_file_name(&upload.id))
    }

    /// Creates the hidden file of a new upload.
    fn start(&self, key: &[u8], mode: u32) -> Result<(Upload, PathBuf, File)> {
        let id = format!("{TEMPORARY_PREFIX}{:032x}", rand::random::<u128>());
        let upload = Upload::with_id(key, &id);
        let path = self.draft(&upload)?;
        let directory = path.parent().expect("it is below the root");
        let create = || {
            self.root
                .create_dir_all(directory)
                .and_then(|()| self.root.create_new(&path, mode))
        };
        // An empty directory may be pruned between the two.
        let created = create().or_else(|_| create());
        let file = created.map_err(|error| at("write", &path, &error))?;
        Ok((upload, path, file))
    }

    /// Creates the hidden file of a new upload. It gets the mode of `original` if that is a file, else of the file that
    /// it will replace, else `mode`. Without any of them, the umask decides. It is private until it is published.
    pub(super) fn start_like(
        &self,
        key: &[u8],
        original: Description,
        mode: Option<u16>,
    ) -> Result<(Upload, PathBuf, File)> {
        let original = match original.owner {
            Some(_) => Some(original),
            None => modes::describe(&self.root, &self.target(key)?)
                .ok()
                .map(Description::edited),
        };
        let original = original.or(mode.map(modes::with_mode));
        let (upload, path, file) =
            self.start(key, if original.is_some() { 0o600 } else { 0o666 })?;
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
    pub(super) fn publish_like(
        &self,
        upload: &Upload,
        condition: Option<&Precondition>,
    ) -> Result<Fingerprint> {
        let path = self.draft(upload)?;
        self.initialize(&path, upload.original.as_deref(), upload.access)
            .map_err(|error| at("write", &path, &error))?;
        self.publish(&path, &upload.key, condition)
    }

    /// Sets the mode and owner of a new file or directory.
    pub(super) fn initialize(
        &self,
        path: &Path,
        original: Option<&Description>,
        mut change: AccessChange,
    ) -> io::Result<()> {
        let parent = self.root.stat(path.parent().unwrap_or(path))?.st_mode as u16;
        // A subdirectory inherits this bit. It is never written to a file.
        change.mode = change.mode.map(|mode| mode | parent & modes::SETGID);
        let file = self.root.file_to_change(path, OFlags::RDONLY)?;
        modes::apply(&file, original, change, parent)
    }

    /// Gives a written file its place; removes it if that fails.
    fn publish(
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

    /// Writes to the hidden file of an upload.
    pub(super) async fn write_at(
        &self,
        upload: &Upload,
        offset: u64,
        content: Bytes,
    ) -> Result<()> {
        let path = self.draft(upload)?;
        let write = move |store: &LocalStore| {
            let opened = store.root.file_to_change(&path, OFlags::WRONLY);
            let written = opened.and_then(|file| {
                file.write_all_at(&content, offset)?;
                file.sync_data()
            });
            written.map_err(|error| at("write", &path, &error))
        };
        self.change(write).await
    }

    /// Copies a file piece by piece: the time of each is limited.
    pub(super) async fn copy_content(
        &self,
        source: &Path,
        expected: &Fingerprint,
        upload: &Upload,
    ) -> Result<()> {
        for number in 0..expected.size.div_ceil(PART_SIZE) {
            let from = source.to_owned();
            let offset = number * PART_SIZE;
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
            self.write_at(upload, offset, piece.into()).await?;
        }
        let source = source.to_owned();
        let expected = expected.clone();
        let compare = move |store: &LocalStore| match present(&store.root, &source)? {
            Some(found) if found == expected => Ok(()),
            _ => Err(changed(&source)),
        };
        self.change(compare).await
    }
}
