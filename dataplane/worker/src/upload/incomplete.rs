//! Aborts the multipart uploads that nobody will complete, because stores keep and bill their parts.
//!
//! Each upload has a record before its first part is sent: in the data directory, or on a tier in memory if its key must not
//! reach a disk. Whoever works on the upload holds
//! a lock on that file. An unlocked record was left by a killed process, a cancelled call or a failed abort.

use super::writer_of;
use crate::{dirty::table::random_id, source::from_ufs, upload::Uploads};
use forebay_cache::layout::{UPLOADS, parse_random};
use forebay_client::Result;
use forebay_proto::v1::UploadRecord;
use forebay_types::{Media, MountId, ShownMount, Side};
use forebay_ufs::{PropertiesFrom, StoreWriter, Upload};
use prost::Message as _;
use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::sleep;

/// How often unlocked records are looked for.
const INTERVAL: Duration = Duration::from_mins(5);
/// How long an abort is retried.
const MAX_AGE: Duration = Duration::from_hours(7 * 24);
/// Larger files, in bytes, are no records.
const MAX_RECORD: u64 = 64 << 10;

/// An upload under way. If it is dropped before [`Uploads::end_upload`], it is aborted later.
pub(crate) struct Incomplete {
    pub(crate) upload: Upload,
    /// `None`: the disk did not take it.
    record: Option<(PathBuf, File)>,
}

fn write_record(dir: &Path, record: &UploadRecord) -> io::Result<(PathBuf, File)> {
    fs::create_dir_all(dir)?;
    let path = dir.join(format!("{:016x}", random_id()));
    let mut file = File::create_new(&path)?;
    file.lock()?;
    file.write_all(&record.encode_to_vec())?;
    Ok((path, file))
}

/// The record in a file that nobody has locked. Deletes one that is too old. A tier's `uploads` may have a user's files, too.
fn abandoned(path: &Path) -> Option<UploadRecord> {
    parse_random(path.file_name()?.to_str()?)?;
    let file = File::open(path).ok()?;
    file.try_lock().ok()?;
    let metadata = file.metadata().ok().filter(|it| it.len() <= MAX_RECORD)?;
    let bytes = fs::read(path).ok()?;
    // An empty file is about to be locked, or its process was killed before that.
    let record = UploadRecord::decode(&bytes[..]).ok();
    let record = record.filter(|record| !record.id.is_empty());
    let is_old = metadata
        .modified()
        .ok()?
        .elapsed()
        .is_ok_and(|age| age > MAX_AGE);
    if is_old && (record.is_some() || bytes.is_empty()) {
        fs::remove_file(path).ok()?;
    }
    record
}

impl Uploads {
    pub(crate) async fn start_upload(
        &self,
        writer: &dyn StoreWriter,
        mount: MountId,
        key: &[u8],
    ) -> Result<Incomplete> {
        let mounted = self.drafts.written(mount).await?;
        let upload = writer
            .create_upload(key, PropertiesFrom::Replaced)
            .await
            .map_err(|error| from_ufs(&error))?;
        Ok(self
            .record_upload((mount, mounted.spec()), Side::Primary, upload)
            .await)
    }

    /// For an upload that was just created in one of the stores of a mount.
    pub(crate) async fn record_upload(
        &self,
        (mount, spec): (MountId, &ShownMount),
        side: Side,
        upload: Upload,
    ) -> Incomplete {
        let record = UploadRecord {
            mount_path: spec.path.clone(),
            uri: spec.uri_of(side).unwrap_or_default().to_owned(),
            key: upload.key.clone(),
            id: upload.id.clone(),
        };
        let dir = match self.store.media(mount) {
            Media::MEMORY => self.records_in_memory(),
            _ => Some(self.records.clone()),
        };
        let write = move || write_record(&dir.ok_or(io::ErrorKind::NotFound)?, &record);
        let written = self.disk.run(write).await;
        // On a full disk, uploads are what frees space.
        let record = written
            .inspect_err(|error| tracing::warn!(%error, "cannot record an upload"))
            .ok();
        Incomplete { upload, record }
    }

    fn records_in_memory(&self) -> Option<PathBuf> {
        Some(self.store.memory_dir()?.join(UPLOADS))
    }

    /// To be called when the store has completed or aborted the upload.
    pub(crate) async fn end_upload(&self, ended: Incomplete) {
        if let Some((path, _lock)) = ended.record {
            self.remove_record(path).await;
        }
    }

    pub(crate) async fn abort_upload(&self, writer: &dyn StoreWriter, failed: Incomplete) {
        match writer.abort_upload(&failed.upload).await {
            Ok(_) => self.end_upload(failed).await,
            Err(error) => {
                tracing::warn!(%error, key = %failed.upload.key.escape_ascii(), "cannot abort a failed upload; retrying later");
            }
        }
    }

    async fn remove_record(&self, path: PathBuf) {
        // One that stays causes a needless abort.
        let _ = self.disk.run(move || fs::remove_file(path)).await;
    }

    /// Never ends. To be called once the topology is known.
    pub(crate) async fn abort_abandoned_uploads(self: Arc<Self>) {
        loop {
            let dirs = [self.records.clone()]
                .into_iter()
                .chain(self.records_in_memory());
            let find = move || -> Vec<_> {
                let entries = dirs.flat_map(fs::read_dir).flatten().flatten();
                entries
                    .filter_map(|entry| Some((entry.path(), abandoned(&entry.path())?)))
                    .collect()
            };
            for (path, record) in self.disk.blocking(find).await {
                let Some(mount) = self
                    .drafts
                    .writable_mount(&record.uri, "", &record.mount_path)
                else {
                    continue;
                };
                let upload = Upload::with_id(&record.key, &record.id);
                let abort = async {
                    let mut mounted = self.drafts.written(mount).await?;
                    let store = self.sources.open(&mut mounted).await?;
                    let secondary = store
                        .side(Side::Secondary)
                        .filter(|_| mounted.spec().uri != record.uri);
                    writer_of(&**secondary.unwrap_or(&store))?
                        .abort_upload(&upload)
                        .await
                        .map_err(|error| from_ufs(&error))
                };
                match abort.await {
                    Ok(_) => self.remove_record(path).await,
                    Err(error) => {
                        tracing::warn!(%error, key = %upload.key.escape_ascii(), "cannot abort an abandoned upload; retrying later");
                    }
                }
            }
            sleep(INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::SystemTime;

    #[test]
    fn an_upload_is_abandoned_only_when_its_owner_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let record = UploadRecord {
            id: "1".to_owned(),
            ..UploadRecord::default()
        };
        let (path, owner) = write_record(dir.path(), &record).unwrap();
        owner.set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(abandoned(&path), None);
        drop(owner);
        assert_eq!(abandoned(&path), Some(record));
        assert!(!path.exists(), "an old one is tried for the last time");
    }

    #[test]
    fn only_old_records_are_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let record = UploadRecord {
            id: "upload".into(),
            ..UploadRecord::default()
        };
        let (own, _) = write_record(dir.path(), &record).unwrap();
        let foreign = ["photo.jpg", "00000000000000aa"].map(|name| dir.path().join(name));
        for path in &foreign {
            fs::write(path, "mine").unwrap();
        }
        for path in foreign.iter().chain([&own]) {
            let file = File::open(path).unwrap();
            file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
            drop(file);
            assert_eq!(abandoned(path).is_some(), *path == own);
            assert_eq!(path.exists(), *path != own);
        }
    }
}
