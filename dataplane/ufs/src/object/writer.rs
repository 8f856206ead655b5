//! Changes to the objects of a bucket.
//!
//! A change whose response was lost is sent again, and then refused because of its own first attempt. So
//! each upload marks its object, which shows whose it is. A [`WriteProtocol`](super::change::WriteProtocol)
//! has the requests of a service, and says whether versions are compared by the store or here.

use super::{
    change::{Change, Expected, Purpose},
    conditional::{ANYTHING, REFUSALS},
    headers::fingerprint,
    properties::{Origin, named_encryption},
    send::{Refused, Written},
    store::ObjectStore,
    xml::{ChangeDocument, change_document},
};
use crate::{
    description::Description,
    error::{Error, Result},
    location::Location,
    writer::{
        Capabilities, Completed, Content, CopySource, Deletion, Leftovers, ListedPart,
        ListedUpload, NewObject, PROBE_PREFIX, Part, PartContent, Precondition, PropertiesFrom,
        Property, Relation, StoreWriter, Upload, delete_original, unable,
    },
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{
    Code, Fingerprint,
    escape::{MARK, is_escaped},
    object::Receipt,
};
use futures::future::join;
use http::{HeaderMap, header::ETAG};

pub(super) fn new_mark() -> String {
    format!("{:032x}", rand::random::<u128>())
}

impl ObjectStore {
    pub(super) fn incomplete(&self, key: &Bytes, what: &str) -> Error {
        self.bucket.unexpected("write", key, what).error
    }

    pub(super) fn document(&self, key: &Bytes, written: &Written) -> Result<ChangeDocument> {
        change_document(&written.document).map_err(|bad| {
            let text = format!("cannot write {}: bad response", self.bucket.uri(key));
            Error::caused(Code::Unsupported, text, bad)
        })
    }

    /// The properties of an object that is stored with one request, and the head of the one that it replaces if that was
    /// compared for them.
    async fn properties_of(
        &self,
        key: &Bytes,
        object: &NewObject<'_>,
    ) -> Result<(HeaderMap, Option<HeaderMap>)> {
        match object.properties {
            PropertiesFrom::Client { headers, original } => {
                Ok((self.chosen_properties(key, headers, original).await?, None))
            }
            PropertiesFrom::Original(original) if !self.takes_nothing_of(original) => {
                Ok((self.properties_of_copy(key, original).await?, None))
            }
            PropertiesFrom::Original(_) | PropertiesFrom::Replaced => {
                let old = match object.condition {
                    Some(old @ Precondition::Version(_)) => self.bucket.compare(key, old).await?,
                    Some(Precondition::Absent) | None => None,
                };
                let origin = old.as_ref().map_or(Origin::New(key), Origin::Edit);
                Ok((self.properties(key, origin).await?, old))
            }
        }
    }

    /// Deletes the version `expected` of the object with an absolute key.
    pub(super) async fn delete_object(&self, key: &Bytes, expected: &Fingerprint) -> Result<()> {
        let condition = Precondition::Version(expected.clone());
        let version = Some(&Expected::Unchecked(&condition));
        let deleted = self
            .change(
                Purpose::Delete,
                key,
                &condition,
                Change::Delete { version },
                None,
            )
            .await;
        match deleted.map_err(|refused| refused.error) {
            // An object that was deleted has changed, too.
            Err(error) if error.code == Code::Stale => match self.bucket.present(key).await? {
                None => Ok(()),
                Some(_) => Err(error),
            },
            deleted => deleted.map(drop).map_err(Error::into_unavailable),
        }
    }

    /// Deletes the objects by which other programs mark the directory with this absolute prefix.
    async fn delete_folders(&self, prefix: &Bytes) -> Result<()> {
        for folder in self.bucket.folders_of(prefix).await? {
            match self.delete_object(&folder.key, &folder.fingerprint).await {
                // Something was stored below it.
                Err(error) if error.code == Code::Stale => {}
                deleted => deleted?,
            }
        }
        Ok(())
    }

    async fn delete_marker(&self, prefix: &Bytes) -> Result<()> {
        let delete = Change::Delete { version: None };
        match self.bucket.write(prefix, &delete).await {
            Err(Refused { error, .. }) if error.code == Code::NotFound => {
                match self.bucket.present(prefix).await? {
                    None => Ok(()),
                    Some(_) => Err(error.into_unavailable()),
                }
            }
            Err(Refused { error, .. }) if error.code != Code::Stale => Err(error),
            _ => Ok(()),
        }
    }

    /// The fingerprint of an object, if this upload has made it. One without room for the mark is known by its `etag`.
    pub(super) async fn made_by(
        &self,
        key: &Bytes,
        mark: &str,
        etag: Option<&str>,
    ) -> Result<Option<Fingerprint>> {
        let header = self.bucket.route().writes().mark();
        let present = self.bucket.present(key).await?;
        let marked = present.filter(|(object, headers)| match headers.get(header) {
            Some(found) => found == mark,
            None => etag.is_some_and(|etag| {
                etag.trim_matches('"') == object.fingerprint.etag.trim_matches('"')
            }),
        });
        Ok(marked.map(|(object, _)| object.fingerprint))
    }

    /// The fingerprint of the object that an earlier attempt has made, else the error of the last one.
    pub(super) async fn made_before(
        &self,
        key: &Bytes,
        mark: &str,
        refused: Refused,
    ) -> Result<Fingerprint> {
        let Refused { error, retried } = refused;
        if retried
            && matches!(error.code, Code::Stale | Code::NotFound)
            && let Some(made) = self.made_by(key, mark, None).await?
        {
            return Ok(made);
        }
        Err(error)
    }
}

#[async_trait]
impl StoreWriter for ObjectStore {
    fn capabilities(&self) -> Capabilities {
        let route = self.bucket.route();
        let writes = route.writes();
        let any = Precondition::Version(Fingerprint::default());
        // Google compares the generation that was looked up before.
        let has_safe_deletes = writes.compares(Purpose::Delete, &any) || !writes.may_compare();
        Capabilities {
            limits: writes.limits(),
            max_copy: writes.max_copy(),
            // Only a service with a limit has the request.
            copies_parts: writes.max_copy() < u64::MAX,
            creates_exclusively: writes.compares(Purpose::Replace, &Precondition::Absent),
            has_safe_deletes,
            has_safe_renames: has_safe_deletes,
            has_tags: writes.tagging().is_some(),
            serves_gateways: true,
        }
    }

    fn relation(&self, object: &Description) -> Relation {
        let base = &self.bucket.base;
        let can_copy = self.has(object);
        let is_inside = can_copy && object.key.starts_with(base);
        let mut drops = object.dropped_by(&self.service, true);
        drops.extend(
            self.bucket
                .route()
                .writes()
                .properties()
                .drops(&object.headers),
        );
        Relation {
            can_copy,
            keys: if is_inside {
                self.bucket.paths_of(object.key.slice(base.len()..))
            } else {
                Vec::new()
            },
            drops,
        }
    }

    fn check_key(&self, key: &[u8]) -> Result<()> {
        let name = key
            .rsplit(|byte| *byte == b'/')
            .find(|name| !name.is_empty());
        // A listing gives these names to their keys, whatever else the directory has.
        let is_stable = |name: &[u8]| match name.strip_prefix(MARK.as_bytes()) {
            Some(b"") => key.ends_with(b"/"),
            rest => rest == Some(b"."),
        };
        if name.is_some_and(|name| is_escaped(name) && !is_stable(name)) {
            let text = format!(
                "cannot create '{}': {MARK} in a name stands for a key that is no path: use another name",
                String::from_utf8_lossy(key).escape_debug()
            );
            return Err(Error::new(Code::InvalidArgument, text));
        }
        let key = self.bucket.absolute(key);
        let refusal = self.bucket.route().writes().refuses_key(&key);
        refusal.map_or(Ok(()), |(code, why)| {
            Err(Error::new(
                code,
                format!("cannot create {}: {why}", self.bucket.uri(&key)),
            ))
        })
    }

    async fn enforces_conditions(&self) -> Result<bool> {
        if self.capabilities().creates_exclusively {
            return Ok(true);
        }
        let absent = Precondition::Absent;
        let mark = new_mark();
        let content = Bytes::from_static(b"probe");
        let name = format!("{PROBE_PREFIX}{mark}");
        let key = self.bucket.absolute(name.as_bytes());
        let properties = self.properties(&key, Origin::New(&key)).await?;
        let probe = NewObject::new(name.as_bytes(), content.clone(), &absent);
        let created = self.put(probe).await?.content;
        let other = Precondition::Version(Fingerprint {
            etag: format!("\"{mark}\""),
            ..created
        });
        let attempts = async {
            for condition in [&absent, &other] {
                let put = Change::Put {
                    content: &content,
                    mark: &mark,
                    replaces: &Expected::Unchecked(condition),
                    properties: &properties,
                };
                match self.bucket.write(&key, &put).await {
                    Err(Refused { error, .. }) if error.code == Code::Stale => {}
                    Err(Refused { error, .. }) if !REFUSALS.contains(&error.code) => {
                        return Err(error);
                    }
                    _ => return Ok(false),
                }
            }
            Ok(true)
        };
        let is_enforced = attempts.await;
        if let Some((object, _)) = self.bucket.present(&key).await? {
            self.delete_object(&key, &object.fingerprint).await?;
        }
        is_enforced
    }

    async fn put(&self, object: NewObject<'_>) -> Result<Receipt> {
        let key = self.bucket.locate(object.key).await?;
        let (properties, old) = self.properties_of(&key, &object).await?;
        let mark = &object.mark.map_or_else(new_mark, str::to_owned);
        let put = match &object.content {
            Content::Whole(content) => Change::Put {
                content,
                mark,
                replaces: &ANYTHING,
                properties: &properties,
            },
            &Content::Large(content) => Change::PutLarge {
                content,
                mark,
                replaces: &ANYTHING,
                properties: &properties,
            },
        };
        match self
            .send_if(Purpose::Replace, &key, object.condition, put, old)
            .await
        {
            Ok(Some(written)) if written.headers.contains_key(ETAG) => Ok(Receipt {
                content: fingerprint(&written.headers, object.content.length()),
                encryption: named_encryption(&written.headers),
            }),
            Ok(_) => Err(self.incomplete(&key, "the response has no etag")),
            Err(refused) if object.mark.is_none() => {
                Ok(self.made_before(&key, mark, refused).await?.into())
            }
            Err(refused) => {
                // The earlier attempt may have been that of another process.
                let refused = Refused {
                    retried: true,
                    ..refused
                };
                Ok(Receipt {
                    content: self.made_before(&key, mark, refused).await?,
                    encryption: named_encryption(&self.bucket.head(&key).await?.1),
                })
            }
        }
    }

    async fn create_upload(&self, key: &[u8], properties: PropertiesFrom<'_>) -> Result<Upload> {
        self.start_upload(key, properties).await
    }

    async fn upload_part(
        &self,
        upload: &Upload,
        number: u32,
        content: PartContent<'_>,
    ) -> Result<Part> {
        self.store_part(upload, number, content).await
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: Option<&Precondition>,
    ) -> Result<Completed> {
        self.join_parts(upload, parts, condition).await
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<bool> {
        let key = self.bucket.absolute(&upload.key);
        let abort = Change::AbortUpload { upload };
        match self.bucket.write(&key, &abort).await {
            Ok(_) => Ok(true),
            // The first attempt may have aborted it.
            Err(Refused { error, retried }) if error.code == Code::NotFound => Ok(retried),
            Err(refused) => Err(refused.error),
        }
    }

    async fn list_parts(&self, upload: &Upload) -> Result<Vec<ListedPart>> {
        self.stored_parts(upload).await
    }

    async fn list_uploads(&self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        self.incomplete_uploads(prefix).await
    }

    async fn copy(
        &self,
        from: CopySource<'_>,
        expected: &Fingerprint,
        to: &[u8],
    ) -> Result<Receipt> {
        let (from, condition) = match from {
            CopySource::Key(key, condition) => (self.bucket.locate(key).await?, condition),
            CopySource::Mount {
                uri,
                key,
                condition,
            } => {
                let source = Location::parse(uri)?;
                if source.root() != self.bucket.root {
                    let text = format!("{uri} is in another bucket");
                    return Err(Error::new(Code::Unsupported, text));
                }
                let from = self.bucket.locate_in(source.prefix.as_bytes(), key);
                (from.await?, condition)
            }
            CopySource::Described(original, headers) => {
                let to = self.bucket.locate(to).await?;
                return self.copy_as((original, expected), &to, headers).await;
            }
        };
        self.look_and_copy((from, expected), to, condition).await
    }

    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let old = self.bucket.locate(from).await?;
        let new = self.bucket.locate(to).await?;
        let (source, replaces) = self
            .look_at((old.clone(), expected), (&new, condition))
            .await?;
        if self
            .bucket
            .route()
            .writes()
            .is_hierarchical(&source.headers)
            && let Some(moved) = self.try_move(&old, expected, &new, condition).await?
        {
            return Ok(moved);
        }
        let copy = self.copy_to(&source, &new, (condition, &replaces)).await?;
        delete_original(self, from, expected).await?;
        Ok(copy.content)
    }

    async fn check_copyable(&self, prefix: &[u8]) -> Result<()> {
        self.bucket
            .require_unarchived(&self.bucket.absolute(prefix))
            .await
    }

    async fn rename_directory(&self, from: &[u8], to: &[u8]) -> Result<bool> {
        let route = self.bucket.route();
        if !route.protocol.has_directory_objects() {
            return Ok(false);
        }
        let [old, new] = [from, to].map(|prefix| self.bucket.absolute(&prefix[..prefix.len() - 1]));
        let directory = match self.bucket.head(&old).await {
            Ok((directory, headers)) if route.writes().is_hierarchical(&headers) => directory,
            Err(error) if error.code != Code::NotFound => return Err(error),
            _ => return Ok(false),
        };
        self.remove_directory(to, Leftovers::Delete).await?;
        let moved = self.try_move(&old, &directory.fingerprint, &new, &Precondition::Absent);
        Ok(moved.await?.is_some())
    }

    async fn delete(&self, key: &[u8], deletion: Deletion<'_>) -> Result<()> {
        let key = self.bucket.locate(key).await?;
        if let Deletion::Any(expected) = deletion {
            let condition = Precondition::Version(expected.clone());
            let saves_head = self.compared_here(Purpose::Delete, &condition).is_some()
                && self.bucket.route().writes().may_compare();
            let delete = Change::Delete {
                version: Some(&Expected::Unchecked(&condition)),
            };
            if saves_head && self.bucket.try_write(&key, &delete).await.is_ok() {
                return Ok(());
            }
        }
        self.delete_object(&key, deletion.expected()).await
    }

    async fn set_property(&self, key: &[u8], property: Property<'_>) -> Result<()> {
        let Property::Tags(tags) = property else {
            return Ok(());
        };
        if !self.capabilities().has_tags {
            return Err(unable("keep tags"));
        }
        let key = self.bucket.absolute(key);
        // A store that does not know the request would take it for an upload.
        self.read_tags(&key, None).await?;
        let tagged = self.bucket.write(&key, &Change::Tag { tags }).await;
        tagged.map(drop).map_err(|refused| refused.error)
    }

    async fn create_directory(&self, prefix: &[u8]) -> Result<()> {
        let marker = NewObject::new(prefix, Bytes::new(), &Precondition::Absent);
        match self.put(marker).await {
            Err(error) if error.code != Code::Stale => Err(error),
            _ => Ok(()),
        }
    }

    async fn remove_directory(&self, prefix: &[u8], _: Leftovers) -> Result<()> {
        let key = self.bucket.locate(prefix).await?;
        if self.bucket.route().protocol.has_directory_objects() {
            // Both keys may lead to the same directory.
            self.delete_folders(&key).await?;
            return self.delete_marker(&key).await;
        }
        let (folders, marker) = join(self.delete_folders(&key), self.delete_marker(&key)).await;
        folders.and(marker)
    }
}
