//! The headers and tags of files (`docs/internals/metadata.md`).
//!
//! Extended attributes have what a gateway was given. The store is asked for the rest, once for each version.

use super::{change::KeyChanges, odd::is_odd, position::in_tree, spot::known_file};
use crate::{
    change::{Claim, Earlier, Intent},
    error::{Error, Result},
    stores::has_tags,
};
use forebay_client::object;
use forebay_meta::Command;
use forebay_proto::v1::KeyDescription;
use forebay_types::{
    Code, FileRef, Ino, Op, SyncPolicy, Xattrs,
    object::{Headers, Packed, TAGGING, is_content, is_of_bytes},
};
use forebay_ufs::{Description, Detail, Property};

pub(super) fn no_such_file() -> Error {
    Error::new(Code::NotFound, "there is no object with this key")
}

fn replaced() -> Error {
    Error::new(Code::Stale, "the object was replaced")
}

/// The extended attributes of a new file, and the headers that are recorded beside them.
pub(super) fn split(headers: &Headers, store_has_tags: bool) -> (Xattrs, Headers) {
    // An object from elsewhere may have more metadata than a file can.
    let mut xattrs = object::xattrs(headers).unwrap_or_default();
    let mut others = headers.clone();
    others.retain(|name, _| xattrs.is_empty() || !is_content(name) || is_of_bytes(name));
    if let Some(tags) = others.remove(TAGGING).filter(|_| !store_has_tags)
        && let Err(error) = xattrs.change(&object::tagging(&tags))
    {
        tracing::warn!(%error, "a file has no room for its tags");
    }
    (xattrs, others)
}

impl KeyChanges {
    fn own_headers(&self, ino: Ino) -> Result<Headers> {
        Ok(self
            .namespace
            .meta()
            .details(ino)?
            .map_or_default(|it| object::headers(&it.xattrs)))
    }

    /// `Stale`: the path has another inode, or the store another version.
    pub async fn describe(&self, path: &[u8], ino: Ino) -> Result<KeyDescription> {
        if is_odd(path) {
            return self.describe_odd(path, ino).await;
        }
        let meta = self.namespace.meta();
        let file = known_file(meta, &in_tree(meta, path)?)?
            .filter(|file| file.id.ino == ino)
            .ok_or_else(replaced)?;
        let mut stored = meta.stored_headers(ino)?;
        let mut is_provisional = false;
        if meta.is_elsewhere(ino)? {
            is_provisional = true;
        } else if stored.is_none() && self.mounts.policy(Some(file.mount)).is_some() {
            match self
                .namespace
                .sync()
                .ask(file.mount, self.fetch_headers(&file))
                .await
            {
                Ok(Some(fetched)) => stored = fetched,
                Err(error) if matches!(error.code, Code::Stale | Code::Busy) => return Err(error),
                // What is cached stays readable.
                _ => is_provisional = true,
            }
        }
        let mut own = self.own_headers(ino)?;
        // Stored attributes may have the checksums of an earlier content.
        own.retain(|name, _| is_content(name) && !(stored.is_some() && is_of_bytes(name)));
        let mut headers = stored.unwrap_or_default();
        headers.extend(own);
        Ok(KeyDescription {
            headers,
            uploaded_ns: meta.uploaded_ns(ino)?.ok_or_else(replaced)?,
            is_provisional,
        })
    }

    /// Asks the store, and records its answer. `None`: it has no headers of this version.
    async fn fetch_headers(&self, file: &FileRef) -> Result<Option<Headers>> {
        let meta = self.namespace.meta();
        let ino = file.id.ino;
        let (place, attr) = meta
            .parent(ino)?
            .zip(meta.attr(ino)?)
            .ok_or_else(replaced)?;
        let headers = match self
            .mounts
            .store(file.mount)?
            .describe(&file.key, Some(&file.fingerprint), Detail::Shown)
            .await
            .map(Description::shown)
        {
            Ok(None) => return Ok(None),
            Ok(Some((version, headers))) if version == file.fingerprint => headers,
            Err(error) if error.code != Code::NotFound => return Err(error.into()),
            _ => {
                let changes = Earlier::Changes((file.mount, &file.key));
                self.through.wait_for(changes).await;
                if self.mounts.policy(Some(file.mount)) != Some(SyncPolicy::Never) {
                    self.namespace
                        .sync()
                        .compare_surprising(place.0, &place.1)
                        .await?;
                    return Err(replaced());
                }
                let stays = self
                    .through
                    .file(place.0, &place.1)?
                    .is_some_and(|now| now.fingerprint == file.fingerprint);
                return if stays { Ok(None) } else { Err(replaced()) };
            }
        };
        let version = Box::new((file.fingerprint.clone(), attr.mtime_ns));
        let described = Command::Describe {
            place,
            version,
            headers: Packed::new(&headers),
        };
        if let Err(error) = self.journal.propose(described).await {
            tracing::debug!(%error, "the store will be asked for the headers again");
        }
        Ok(Some(headers))
    }

    /// What the store has of a file now, and the content headers, metadata and tags that a copy keeps.
    pub(super) async fn properties(&self, file: &FileRef) -> Result<(Description, Headers)> {
        let mut stored = Description::default();
        if self.mounts.policy(Some(file.mount)).is_some() {
            stored = self
                .mounts
                .store(file.mount)?
                .describe(&file.key, Some(&file.fingerprint), Detail::All)
                .await?;
        }
        let mut headers = self.own_headers(file.id.ino)?;
        headers
            .retain(|name, _| name == TAGGING || (is_content(name) && stored.headers().is_empty()));
        headers.extend(stored.headers().clone());
        headers.extend(
            stored
                .tags()
                .map(|tags| (TAGGING.to_owned(), tags.to_owned())),
        );
        Ok((stored, headers))
    }

    /// A known file is not compared, so that a copy that follows notices if its client has an outdated size.
    async fn tagged(&self, path: &[u8]) -> Result<FileRef> {
        let meta = self.namespace.meta();
        let known = known_file(meta, path)?;
        if known.map_or(Ok(true), |file| meta.is_elsewhere(file.id.ino))? {
            self.refresh(path).await?;
        }
        known_file(self.namespace.meta(), path)?.ok_or_else(no_such_file)
    }

    /// In the form of a query string.
    pub async fn tags(&self, path: &[u8]) -> Result<String> {
        Ok(self
            .properties(&self.tagged(path).await?)
            .await?
            .1
            .remove(TAGGING)
            .unwrap_or_default())
    }

    pub async fn set_tags(&self, path: &[u8], tags: &str) -> Result<()> {
        self.refresh(path).await?;
        let ino = known_file(self.namespace.meta(), path)?
            .ok_or_else(no_such_file)?
            .id
            .ino;
        let (_, target) = self.find(path).await?;
        let held = self
            .through
            .hold(Claim::Key(target.mount, target.key.clone()))
            .await?;
        let mut own = tags;
        if has_tags(&*target.store)? {
            let key = (target.mount, &target.key[..]);
            held.submit(Intent::SetProperty(key, Property::Tags(tags)))
                .await?;
            own = "";
        }
        if self
            .own_headers(ino)?
            .get(TAGGING)
            .map_or("", String::as_str)
            != own
        {
            self.journal
                .propose(Command::Op(Op::SetXattr {
                    ino,
                    change: object::tagging(own),
                }))
                .await?;
        }
        Ok(())
    }
}
