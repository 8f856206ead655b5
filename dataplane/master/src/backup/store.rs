//! The backups of a cluster in an under store. Each is a directory `CLUSTER/TIME-ERA` like that of `forebay backup`.

use super::{
    manifest::{FILES, Item, MANIFEST, Manifest},
    retention::{BackupName, expired},
};
use crate::raft::stored::remove_dir;
use forebay_meta::Era;
use forebay_namespace::{
    change::BackupWriter,
    error::{Error, Result, blocking},
};
use forebay_types::Code;
use forebay_ufs::{Depth, PART_SIZE, UnderStore};
use futures::TryStreamExt as _;
use jiff::Timestamp;
use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
    sync::Arc,
};

/// Most directories that are listed.
const MAX_LISTED: usize = 10_000;
/// Most other clusters that are named.
const MAX_STRANGERS: usize = 10;

pub(crate) struct BackupStore {
    pub(crate) store: Arc<dyn UnderStore>,
    pub(crate) cluster: String,
}

/// The result of a search for the newest whole backup.
pub(crate) struct Fetched {
    /// With its directory.
    pub(crate) backup: Option<(String, Manifest)>,
    /// Why the newest complete one was not taken.
    pub(crate) refusal: Option<String>,
}

impl BackupStore {
    fn dir(&self, name: &BackupName) -> String {
        format!("{}/{name}", self.cluster)
    }

    fn key(&self, name: &BackupName, file: &str) -> Vec<u8> {
        format!("{}/{file}", self.dir(name)).into_bytes()
    }

    /// Uploads the checkpoint in `from`, and then deletes expired backups. Returns its directory.
    pub(crate) async fn add(
        &self,
        from: &Path,
        manifest: &Manifest,
        era: Option<Era>,
        keep: u32,
    ) -> Result<String> {
        let name = BackupName::new(
            Timestamp::now(),
            era.as_ref().map_or(0, |era| era.first_ino.0),
        );
        if let Err(error) = self.upload(&name, from, manifest).await {
            // Otherwise the next backup that succeeds deletes it.
            let _ = self.delete(&name).await;
            return Err(error);
        }
        // A store may refuse deletions on purpose, and the backup is whole anyway.
        if let Err(error) = self
            .prune(&name, keep, era.is_some_and(|era| era.is_released))
            .await
        {
            tracing::warn!(%error, "cannot delete expired backups");
        }
        Ok(self.dir(&name))
    }

    async fn upload(&self, name: &BackupName, from: &Path, manifest: &Manifest) -> Result<()> {
        let writer = BackupWriter(&*self.store);
        for item in &manifest.files {
            writer
                .upload(
                    &self.key(name, &item.key()),
                    &from.join(&item.name),
                    item.size,
                )
                .await?;
        }
        let text = serde_json::to_vec_pretty(manifest).expect("a manifest is JSON");
        writer.put(&self.key(name, MANIFEST), text.into()).await
    }

    async fn prune(&self, new: &BackupName, keep: u32, is_released: bool) -> Result<()> {
        let mut found = Vec::new();
        for name in self.names().await? {
            let manifest = self.store.version(&self.key(&name, MANIFEST)).await?;
            found.push((name, manifest.is_some()));
        }
        for name in expired(found, new, keep, is_released) {
            self.delete(&name).await?;
        }
        Ok(())
    }

    async fn delete(&self, name: &BackupName) -> Result<()> {
        let [dir, manifest, files] =
            ["", MANIFEST, &format!("{FILES}/")].map(|file| self.key(name, file));
        BackupWriter(&*self.store)
            .delete(&dir, &manifest, &files)
            .await
    }

    /// The oldest first.
    async fn names(&self) -> Result<Vec<BackupName>> {
        let found = self.directories(&format!("{}/", self.cluster)).await?;
        let mut names: Vec<_> = found
            .iter()
            .filter_map(|name| BackupName::parse(name))
            .collect();
        names.sort();
        Ok(names)
    }

    /// Some other clusters that have backups here.
    pub(crate) async fn strangers(&self) -> Result<Vec<String>> {
        let found = self.directories("").await?.into_iter();
        let others =
            found.filter(|name| *name != self.cluster && uuid::Uuid::parse_str(name).is_ok());
        Ok(others.take(MAX_STRANGERS).collect())
    }

    async fn directories(&self, prefix: &str) -> Result<Vec<String>> {
        let (mut pages, mut names) = (
            self.store.list(prefix.as_bytes(), Depth::Directory),
            Vec::new(),
        );
        while let Some(page) = pages.try_next().await? {
            names.extend(page.prefixes.iter().filter_map(|found| {
                Some(
                    str::from_utf8(found)
                        .ok()?
                        .strip_prefix(prefix)?
                        .strip_suffix('/')?
                        .to_owned(),
                )
            }));
            if names.len() > MAX_LISTED {
                let text = format!(
                    "it has more than {MAX_LISTED} directories: use a prefix for backups alone"
                );
                return Err(Error::new(Code::TooLarge, text));
            }
        }
        Ok(names)
    }

    /// Downloads the newest whole backup into `to`. Fails if the store does, because an older one would lose more.
    pub(crate) async fn fetch_newest(&self, to: &Path) -> Result<Fetched> {
        let mut refusal = None;
        for name in self.names().await?.iter().rev() {
            match self.fetch(name, to).await? {
                Ok(None) => {}
                Ok(Some(manifest)) => {
                    return Ok(Fetched {
                        backup: Some((self.dir(name), manifest)),
                        refusal,
                    });
                }
                Err(why) => {
                    tracing::warn!(backup = self.dir(name), why, "refusing a backup");
                    refusal.get_or_insert_with(|| format!("{name} was refused, because {why}"));
                }
            }
        }
        Ok(Fetched {
            backup: None,
            refusal,
        })
    }

    /// The inner error is a fault of the backup. `None`: it was never completed.
    async fn fetch(
        &self,
        name: &BackupName,
        to: &Path,
    ) -> Result<std::result::Result<Option<Manifest>, String>> {
        let Some(text) = self
            .store
            .get_small(&self.key(name, MANIFEST), PART_SIZE as usize)
            .await?
        else {
            return Ok(Ok(None));
        };
        let manifest = match Manifest::parse(&text) {
            Ok(manifest) if manifest.cluster == self.cluster => manifest,
            Ok(foreign) => {
                return Ok(Err(format!(
                    "it is of cluster {}",
                    foreign.cluster.escape_debug()
                )));
            }
            Err(why) => return Ok(Err(format!("its {MANIFEST} is damaged: {why}"))),
        };
        let known = manifest.require_known_format(name);
        known.map_err(|error| Error::new(Code::Unsupported, error.to_string()))?;
        remove_dir(to)
            .and_then(|()| fs::create_dir(to))
            .map_err(|error| of_disk(&error))?;
        for item in &manifest.files {
            if !self
                .download(&self.key(name, &item.key()), item, to)
                .await?
            {
                return Ok(Err(format!("its {} is missing or damaged", item.key())));
            }
        }
        Ok(Ok(Some(manifest)))
    }

    /// Returns whether the file is whole.
    async fn download(&self, key: &[u8], item: &Item, to: &Path) -> Result<bool> {
        let Some(version) = self
            .store
            .version(key)
            .await?
            .filter(|it| it.size == item.size)
        else {
            return Ok(false);
        };
        let mut file = File::create(to.join(&item.name)).map_err(|error| of_disk(&error))?;
        let mut crc = 0;
        if item.size > 0 {
            let mut pieces = self.store.read(key, 0..item.size, &version).await?.bytes;
            while let Some(piece) = pieces.try_next().await? {
                crc = crc32c::crc32c_append(crc, &piece);
                let written = blocking(move || file.write_all(&piece).map(|()| file));
                file = written.await?.map_err(|error| of_disk(&error))?;
            }
        }
        Ok(crc == item.crc32c)
    }
}

fn of_disk(error: &io::Error) -> Error {
    Error::new(
        Code::Internal,
        format!("cannot write to the data directory: {error}"),
    )
}
