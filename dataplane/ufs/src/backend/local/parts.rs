//! The objects and uploads of the clients of a gateway in a directory. Their parts have any size, and come from any process.
//!
//! An upload is a directory below a hidden one in the root. It has the file `upload` with key and headers, and a file
//! `NUMBER-MD5` for each part. Files have no content headers and no metadata.

use super::{
    root::Root,
    store::LocalStore,
    threads::Held,
    writer::{TEMPORARY_PREFIX, at},
};
use crate::{
    description::Description,
    error::{Error, Result},
    writer::{
        Completed, Content, ListedPart, ListedUpload, MAX_LISTED, NewObject, PART_SIZE, Part,
        Precondition, Upload, too_many_uploads,
    },
};
use forebay_types::{
    Code, Fingerprint, input,
    object::{Headers, Receipt},
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use md5::{Digest as _, Md5};
use rustix::fs::OFlags;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

const RECORD: &str = "upload";

/// What the file [`RECORD`] has: key and headers.
type Record = (Vec<u8>, Headers);

/// A file that is being written. It is removed when this is dropped, unless it has got another name.
struct Temporary {
    root: Root,
    path: PathBuf,
    file: File,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = self.root.remove_file(&self.path);
    }
}

fn new_id() -> String {
    format!("{:032x}", rand::random::<u128>())
}

fn is_digest(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn mtime_ns(metadata: &fs::Metadata) -> i64 {
    let seconds = metadata.mtime().saturating_mul(1_000_000_000);
    seconds.saturating_add(metadata.mtime_nsec())
}

fn read_record(root: &Root, directory: &Path) -> Option<Record> {
    let mut record = Vec::new();
    root.file(&directory.join(RECORD), OFlags::RDONLY)
        .ok()?
        .take(input::LIMIT)
        .read_to_end(&mut record)
        .ok()?;
    postcard::from_bytes(&record).ok()
}

fn remove_upload(root: &Root, directory: &Path) -> io::Result<()> {
    for entry in root.entries(directory)? {
        match root.remove_file(&entry?.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            removed => removed?,
        }
    }
    root.remove_dir(directory)
}

fn parts_in(root: &Root, directory: &Path) -> io::Result<Vec<ListedPart>> {
    let mut parts = BTreeMap::<u32, ListedPart>::new();
    for entry in root.entries(directory)? {
        let (path, _) = entry?;
        let name = path.file_name().unwrap_or_default();
        let Some((number, etag)) = name.to_str().and_then(|name| name.split_once('-')) else {
            continue;
        };
        let Ok(number) = number.parse() else { continue };
        let metadata = root.metadata(&path)?;
        let part = ListedPart {
            number,
            etag: etag.to_owned(),
            size: metadata.len(),
            mtime_ns: mtime_ns(&metadata),
        };
        if parts
            .get(&number)
            .is_none_or(|it| it.mtime_ns < part.mtime_ns)
        {
            parts.insert(number, part);
        }
    }
    Ok(parts.into_values().collect())
}

impl LocalStore {
    fn uploads(&self) -> PathBuf {
        self.root.path.join(format!("{TEMPORARY_PREFIX}parts"))
    }

    /// The directory and the headers of an upload.
    async fn find(&self, upload: &Upload) -> Result<(PathBuf, Headers)> {
        let Upload { key, id, .. } = upload.clone();
        let find = move |store: &LocalStore| {
            let directory = store.uploads().join(&id);
            match is_digest(&id)
                .then(|| read_record(&store.root, &directory))
                .flatten()
            {
                Some((found, headers)) if found == key => Ok((directory, headers)),
                _ => Err(Error::new(Code::NotFound, "no such upload")),
            }
        };
        self.change(find).await
    }

    /// The hidden file beside an object. It gets the mode and owner of the file that it replaces.
    async fn temporary(&self, key: &[u8]) -> Result<(Upload, Arc<Held<Temporary>>)> {
        let key = key.to_vec();
        let start = move |store: &LocalStore| {
            let (upload, path, file) = store.start_like(&key, Description::default(), None)?;
            let root = store.root.clone();
            let held = store.threads.hold(Temporary { root, path, file });
            Ok((upload, Arc::new(held)))
        };
        self.change(start).await
    }

    /// Writes piece by piece, because the time of each call is limited. Passes the pieces to `digest`.
    async fn fill(
        &self,
        to: &Arc<Held<Temporary>>,
        content: Content<'_>,
        mut digest: Option<Md5>,
    ) -> Result<Option<Md5>> {
        let mut pieces = match content {
            Content::Whole(bytes) => stream::iter([Ok(bytes)]).boxed(),
            Content::Large(part) => part.pieces(),
        };
        let mut unsynced = 0;
        while let Some(piece) = pieces.try_next().await? {
            unsynced += piece.len() as u64;
            let to = to.clone();
            let is_due = unsynced > 4 * PART_SIZE;
            let write = move |_: &LocalStore| {
                let mut written = (&to.file).write_all(&piece);
                if is_due {
                    written = written.and_then(|()| to.file.sync_data());
                }
                written.map_err(|error| at("write", &to.path, &error))?;
                Ok(digest.map(|digest| digest.chain_update(&piece)))
            };
            digest = self.change(write).await?;
            if is_due {
                unsynced = 0;
            }
        }
        Ok(digest)
    }

    async fn append(&self, to: &Arc<Held<Temporary>>, part: PathBuf) -> Result<()> {
        let open = move |store: &LocalStore| {
            let unknown = |_| Error::new(Code::InvalidArgument, "a part was not uploaded");
            store
                .root
                .file(&part, OFlags::RDONLY)
                .map(|file| Arc::new(store.threads.hold(file)))
                .map_err(unknown)
        };
        let part = self.change(open).await?;
        loop {
            let to = to.clone();
            let part = part.clone();
            let copy = move |_: &LocalStore| {
                let copied = io::copy(&mut (&**part).take(4 * PART_SIZE), &mut &to.file);
                let synced = copied.and_then(|bytes| to.file.sync_data().map(|()| bytes));
                synced.map_err(|error| at("write", &to.path, &error))
            };
            if self.change(copy).await? < 4 * PART_SIZE {
                return Ok(());
            }
        }
    }

    async fn finish(
        &self,
        upload: Upload,
        condition: Option<&Precondition>,
    ) -> Result<Fingerprint> {
        let condition = condition.cloned();
        let publish = move |store: &LocalStore| store.publish_like(&upload, condition.as_ref());
        self.change(publish).await
    }

    pub(super) async fn put_for_client(&self, object: NewObject<'_>) -> Result<Receipt> {
        let (whole, to) = self.temporary(object.key).await?;
        self.fill(&to, object.content, None).await?;
        Ok(self.finish(whole, object.condition).await?.into())
    }

    pub(super) async fn start_parts(&self, key: &[u8], headers: &Headers) -> Result<Upload> {
        let record = postcard::to_vec(&(key, headers)).expect("texts can be encoded");
        let start = move |store: &LocalStore| {
            let id = new_id();
            let directory = store.uploads().join(&id);
            let write = || {
                store.root.create_dir_all(&directory)?;
                store
                    .root
                    .create_new(&directory.join(RECORD), 0o666)?
                    .write_all(&record)
            };
            // The hidden directory may be removed with the last other upload.
            let written = write().or_else(|_| write());
            written.map_err(|error| at("write", &directory, &error))?;
            Ok(id)
        };
        Ok(Upload::with_id(key, &self.change(start).await?))
    }

    pub(super) async fn keep_part(
        &self,
        upload: &Upload,
        number: u32,
        content: Content<'_>,
    ) -> Result<Part> {
        let path = self.find(upload).await?.0.join(new_id());
        let create = move |store: &LocalStore| {
            let file = store
                .root
                .create_new(&path, 0o600)
                .map_err(|error| at("write", &path, &error))?;
            Ok(Arc::new(store.threads.hold(Temporary {
                root: store.root.clone(),
                path,
                file,
            })))
        };
        let to = self.change(create).await?;
        let digest = self.fill(&to, content, Some(Md5::new())).await?;
        let digest = u128::from_be_bytes(digest.unwrap_or_default().finalize().into());
        let keep = move |store: &LocalStore| {
            let path = to.path.with_file_name(format!("{number}-{digest:032x}"));
            let kept = to
                .file
                .sync_data()
                .and_then(|()| store.root.rename(&to.path, &path));
            kept.map_err(|error| at("write", &path, &error))
        };
        self.change(keep).await?;
        Ok(Part::new(number, &format!("{digest:032x}")))
    }

    pub(super) async fn join_parts(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: Option<&Precondition>,
    ) -> Result<Completed> {
        let (directory, headers) = self.find(upload).await?;
        if !parts.iter().all(|part| is_digest(&part.etag)) {
            return Err(Error::new(
                Code::InvalidArgument,
                "a part has an invalid ETag",
            ));
        }
        let (whole, to) = self.temporary(&upload.key).await?;
        for Part { number, etag, .. } in parts {
            self.append(&to, directory.join(format!("{number}-{etag}")))
                .await?;
        }
        let version = self.finish(whole, condition).await?;
        if let Err(error) = self.drop_parts(upload).await {
            tracing::warn!(%error, "cannot delete the parts of a completed upload");
        }
        Ok(Completed { version, headers })
    }

    /// Returns whether there was such an upload.
    pub(super) async fn drop_parts(&self, upload: &Upload) -> Result<bool> {
        let directory = match self.find(upload).await {
            Err(error) if error.code == Code::NotFound => return Ok(false),
            found => found?.0,
        };
        let remove = move |store: &LocalStore| {
            remove_upload(&store.root, &directory)
                .map_err(|error| at("delete", &directory, &error))?;
            // It stays while it has other uploads.
            let _ = store.root.remove_dir(&store.uploads());
            Ok(true)
        };
        self.change(remove).await
    }

    pub(super) async fn kept_parts(&self, upload: &Upload) -> Result<Vec<ListedPart>> {
        let (directory, _) = self.find(upload).await?;
        let list = move |store: &LocalStore| {
            parts_in(&store.root, &directory).map_err(|error| at("list", &directory, &error))
        };
        self.change(list).await
    }

    pub(super) async fn uploads_of_clients(&self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        let prefix = prefix.to_vec();
        let list = move |store: &LocalStore| {
            let all = store.uploads();
            let entries = match store.root.entries(&all) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
                entries => entries.map_err(|error| at("list", &store.uploads(), &error))?,
            };
            // Others end meanwhile.
            let uploads = entries.flatten().filter_map(|(path, _)| {
                let (key, _) =
                    read_record(&store.root, &path).filter(|it| it.0.starts_with(&prefix))?;
                Some(ListedUpload {
                    key: key.into(),
                    id: path.file_name()?.to_str()?.to_owned(),
                    started_ns: mtime_ns(&store.root.metadata(&path.join(RECORD)).ok()?),
                })
            });
            let uploads: Vec<_> = uploads.take(MAX_LISTED + 1).collect();
            if uploads.len() > MAX_LISTED {
                return Err(too_many_uploads());
            }
            Ok(uploads)
        };
        self.change(list).await
    }
}
