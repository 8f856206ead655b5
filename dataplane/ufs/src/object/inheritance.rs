//! Finds out which properties an object gets from the one that it replaces, or is a copy of.

use super::{
    bucket::MAX_ERROR_DOCUMENT,
    properties::{Origin, named_encryption},
    refusal::Operation,
    request::Draft,
    store::ObjectStore,
    versions::{self, Version},
    writer::new_mark,
    xml,
};
use crate::{
    description::{Description, Detail},
    error::{Error, Result},
    retry::{Attempts, Failure},
    writer::{NewObject, PROBE_PREFIX, Precondition, StoreWriter as _},
};
use bytes::Bytes;
use forebay_types::{
    Code, Fingerprint,
    object::{Headers, TAGGING, is_encryption},
};
use http::{HeaderMap, HeaderName, HeaderValue, Method};

impl ObjectStore {
    /// The headers that give an object its properties. `key`: that of its origin.
    pub(super) async fn properties(&self, key: &Bytes, origin: Origin<'_>) -> Result<HeaderMap> {
        let route = self.bucket.route();
        let mut headers = route.writes().properties().headers(origin);
        let tags = match origin {
            Origin::Edit(old) => self.tags(key, None, old).await?,
            Origin::Copy(old) if route.writes().tagging().is_some_and(|it| !it.is_copied) => {
                self.tags(key, None, old).await?
            }
            _ => None,
        };
        headers.extend(self.tag_header().zip(tags));
        Ok(headers)
    }

    /// The properties of an upload in parts, which does not know yet what it will replace.
    pub(super) async fn properties_at(&self, key: &Bytes) -> Result<HeaderMap> {
        Ok(self.replaced_at(key).await?.0)
    }

    /// [`ObjectStore::properties_at`], and the size of the object that is there now.
    pub(super) async fn replaced_at(&self, key: &Bytes) -> Result<(HeaderMap, u64)> {
        match self.bucket.head(key).await {
            Ok((object, old)) => {
                let properties = self.properties(key, Origin::Edit(&old)).await?;
                Ok((properties, object.fingerprint.size))
            }
            // Without the permission to list, a missing object is denied.
            Err(error) if matches!(error.code, Code::NotFound | Code::PermissionDenied) => {
                Ok((self.properties(key, Origin::New(key)).await?, 0))
            }
            Err(error) => Err(error),
        }
    }

    /// [`UnderStore::describe`](crate::UnderStore::describe) for an absolute key.
    pub(super) async fn description(
        &self,
        key: &Bytes,
        expected: Option<&Fingerprint>,
        detail: Detail,
    ) -> Result<Description> {
        let route = self.bucket.route();
        let Some(writes) = route.protocol.writes() else {
            return Ok(Description::default());
        };
        let (found, mut head, version) = match versions::head(&self.bucket, key, expected).await {
            Err(error) if error.code == Code::Stale && detail == Detail::Shown => {
                return Ok(Description::default());
            }
            head => head?,
        };
        head.remove(writes.mark());
        if detail == Detail::Shown {
            return Ok(Description {
                shown: Some((found, self.shown(&head))),
                ..Description::default()
            });
        }
        Ok(Description {
            service: self.service.clone(),
            place: self.bucket.root.clone(),
            key: key.clone(),
            is_earlier: version.is_some(),
            tags: self.tags(key, version.as_ref(), &head).await?,
            head: head.clone(),
            ..writes.properties().describe(&head)
        })
    }

    /// The content headers, metadata and encryption in the head of an object, without its mark.
    pub(super) fn shown(&self, head: &HeaderMap) -> Headers {
        let mut headers = self.bucket.route().writes().properties().shown(head);
        headers.extend(named_encryption(head));
        headers
    }

    /// The properties of an object whose client has chosen its headers. As in S3, a copy is free of the holds of its `original`.
    pub(super) async fn chosen_properties(
        &self,
        key: &Bytes,
        chosen: &Headers,
        original: Option<&Description>,
    ) -> Result<HeaderMap> {
        let (route, mut content) = (self.bucket.route(), chosen.clone());
        let (properties, tags) = (
            route.writes().properties(),
            content.remove(TAGGING).filter(|tags| !tags.is_empty()),
        );
        content.retain(|name, _| !is_encryption(name));
        let mut headers = match original.filter(|it| it.service == self.service) {
            None => properties.chosen(&content)?,
            Some(original) => {
                let kept = Description {
                    headers: content,
                    holds: HeaderMap::new(),
                    tags: None,
                    ..original.clone()
                };
                self.properties_of_copy(key, &kept).await?
            }
        };
        // S3A asks for the encryption of the original, which may be older than the options of the mount.
        let repeats = |original: &Description| {
            let mut asked = chosen.iter().filter(|(name, _)| is_encryption(name));
            asked.all(|(name, value)| {
                original
                    .encryption
                    .get(name)
                    .is_some_and(|own| own == value)
            })
        };
        if !(properties.encrypts() && original.is_some_and(repeats)) {
            properties.encrypt_as(&mut headers, chosen)?;
        }
        let tags = tags.map(HeaderValue::try_from).transpose();
        let tags =
            tags.map_err(|_| Error::new(Code::InvalidArgument, "the tags are no query string"))?;
        headers.extend(self.tag_header().zip(tags));
        Ok(headers)
    }

    /// The properties of a copy at an absolute key. That of a file gets those of any upload.
    pub(super) async fn properties_of_copy(
        &self,
        key: &Bytes,
        original: &Description,
    ) -> Result<HeaderMap> {
        if self.takes_nothing_of(original) {
            return self.properties_at(key).await;
        }
        let route = self.bucket.route();
        let properties = route.writes().properties();
        let mut headers = properties.chosen(&original.headers)?;
        if original.service != self.service {
            return Ok(headers);
        }
        let is_home = original.place == self.bucket.root;
        if is_home {
            properties.keep_class(&mut headers, original);
        }
        if !original.encryption.is_empty()
            && !properties.encrypts()
            && (is_home || !self.has_default_key().await?)
        {
            headers.extend(original.encryption.clone());
        }
        headers.extend(original.holds.clone());
        headers.extend(self.tag_header().zip(original.tags.clone()));
        Ok(headers)
    }

    pub(super) fn takes_nothing_of(&self, original: &Description) -> bool {
        original.headers.is_empty() && original.service != self.service
    }

    /// Whether the bucket encrypts with a key that its owner has chosen. An empty object shows that without the permission to
    /// read the settings of the bucket.
    async fn has_default_key(&self) -> Result<bool> {
        let probe = || async {
            let name = format!("{PROBE_PREFIX}{}", new_mark());
            let version = match self
                .put(NewObject::new(
                    name.as_bytes(),
                    Bytes::new(),
                    &Precondition::Absent,
                ))
                .await
            {
                // A policy may demand that uploads name their key.
                Err(error) if error.code == Code::PermissionDenied => return Ok(false),
                stored => stored?.content,
            };
            let key = self.bucket.absolute(name.as_bytes());
            let head = self.bucket.head(&key).await;
            if let Err(error) = self.delete_object(&key, &version).await {
                tracing::warn!(%error, "an empty object stays in the store");
            }
            let encryption = self
                .bucket
                .route()
                .writes()
                .properties()
                .encryption(&head?.1);
            // Every bucket of Amazon and container of Azure has these.
            Ok(encryption.values().any(|value| {
                !["AES256", "$account-encryption-key", "true", "false"]
                    .iter()
                    .any(|plain| value == plain)
            }))
        };
        self.has_default_key.get_or_try_init(probe).await.copied()
    }

    fn tag_header(&self) -> Option<HeaderName> {
        Some(HeaderName::from_static(
            self.bucket.route().writes().tagging()?.headers[1],
        ))
    }

    async fn tags(
        &self,
        key: &Bytes,
        version: Option<&Version>,
        head: &HeaderMap,
    ) -> Result<Option<HeaderValue>> {
        let tagging = self.bucket.route().writes().tagging();
        if tagging.is_none_or(|it| head.get(it.headers[0]).is_none_or(|count| count == "0")) {
            return Ok(None);
        }
        self.read_tags(key, version).await
    }

    pub(super) async fn read_tags(
        &self,
        key: &Bytes,
        version: Option<&Version>,
    ) -> Result<Option<HeaderValue>> {
        let Some(tagging) = self.bucket.route().writes().tagging() else {
            return Ok(None);
        };
        let mut attempts = Attempts::default();
        loop {
            match self.try_tags(key, version, tagging.query).await {
                Ok(tags) => return Ok(tags),
                Err(failure) => attempts.next(&self.bucket.policy, failure).await?,
            }
        }
    }

    /// The tags of an object, as a header sets them.
    async fn try_tags(
        &self,
        key: &Bytes,
        version: Option<&Version>,
        (name, value): (&str, &[u8]),
    ) -> Result<Option<HeaderValue>, Failure> {
        let route = self.bucket.route();
        let request = Draft::object(Method::GET, route.client.endpoint(), key);
        self.bucket.counter.stat();
        let response = self
            .bucket
            .send(
                &route,
                route.of_version(request.with_query(name, value), version),
            )
            .await?;
        if !response.head.status.is_success() {
            return Err(self
                .bucket
                .refused(&route, Operation::Stat, key, response)
                .await);
        }
        let document = response.body.collect(MAX_ERROR_DOCUMENT).await?;
        let tags = xml::tags(&document)
            .ok()
            .filter(|_| document.windows(4).any(|it| it == b"<Tag"));
        let tags = tags.ok_or_else(|| {
            self.bucket
                .unexpected("stat", key, "its tags cannot be read")
        })?;
        Ok(HeaderValue::try_from(tags)
            .ok()
            .filter(|tags| !tags.is_empty()))
    }
}
