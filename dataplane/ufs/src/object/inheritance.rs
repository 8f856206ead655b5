//! Finds out which properties an object gets from the one that it replaces, or is a copy of.

use super::{
    bucket::MAX_ERROR_DOCUMENT, properties::Origin, refusal::Operation, request::Draft,
    store::ObjectStore, writer::new_mark, xml,
};
use crate::{
    description::Description,
    error::Result,
    retry::{Attempts, Failure},
    writer::{PROBE_PREFIX, Precondition, StoreWriter as _},
};
use bytes::Bytes;
use forebay_types::Code;
use http::{HeaderMap, HeaderName, HeaderValue, Method};

impl ObjectStore {
    /// The headers that give an object its properties. `key`: that of its origin.
    pub(super) async fn properties(&self, key: &Bytes, origin: Origin<'_>) -> Result<HeaderMap> {
        let route = self.bucket.route();
        let mut headers = route.writes().properties().headers(origin);
        let tags = match origin {
            Origin::Edit(old) => self.tags(key, old).await?,
            Origin::Copy(old) if route.writes().tagging().is_some_and(|it| !it.is_copied) => {
                self.tags(key, old).await?
            }
            _ => None,
        };
        headers.extend(self.tag_header().zip(tags));
        Ok(headers)
    }

    /// The properties of an upload in parts, which does not know yet what it will replace.
    pub(super) async fn properties_at(&self, key: &Bytes) -> Result<HeaderMap> {
        match self.bucket.head(key).await {
            Ok((_, old)) => self.properties(key, Origin::Edit(&old)).await,
            // Without the permission to list, a missing object is denied.
            Err(error) if matches!(error.code, Code::NotFound | Code::PermissionDenied) => {
                self.properties(key, Origin::New(key)).await
            }
            Err(error) => Err(error),
        }
    }

    /// [`UnderStore::describe`](crate::UnderStore::describe) for an absolute key.
    pub(super) async fn description(&self, key: &Bytes) -> Result<Description> {
        let route = self.bucket.route();
        let Some(writes) = route.protocol.writes() else {
            return Ok(Description::default());
        };
        let (_, mut head) = self.bucket.head(key).await?;
        head.remove(writes.mark());
        Ok(Description {
            service: self.service.clone(),
            place: self.bucket.root.clone(),
            key: key.clone(),
            tags: self.tags(key, &head).await?,
            ..writes.properties().describe(&head)
        })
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
                .put(name.as_bytes(), Bytes::new(), &Precondition::Absent)
                .await
            {
                // A policy may demand that uploads name their key.
                Err(error) if error.code == Code::PermissionDenied => return Ok(false),
                stored => stored?,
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

    async fn tags(&self, key: &Bytes, head: &HeaderMap) -> Result<Option<HeaderValue>> {
        let tagging = self.bucket.route().writes().tagging();
        let Some(tagging) =
            tagging.filter(|it| head.get(it.headers[0]).is_some_and(|count| count != "0"))
        else {
            return Ok(None);
        };
        let mut attempts = Attempts::default();
        loop {
            match self.try_tags(key, tagging.query).await {
                Ok(tags) => return Ok(tags),
                Err(failure) => attempts.next(&self.bucket.policy, failure).await?,
            }
        }
    }

    /// The tags of an object, as a header sets them.
    async fn try_tags(
        &self,
        key: &Bytes,
        (name, value): (&str, &[u8]),
    ) -> Result<Option<HeaderValue>, Failure> {
        let route = self.bucket.route();
        let request = Draft::object(Method::GET, route.client.endpoint(), key);
        self.bucket.counter.stat();
        let response = self
            .bucket
            .send(&route, request.with_query(name, value))
            .await?;
        if !response.head.status.is_success() {
            return Err(self
                .bucket
                .refused(&route, Operation::Write, key, response)
                .await);
        }
        let tags = xml::tags(&response.body.collect(MAX_ERROR_DOCUMENT).await?);
        let tags = tags.map_err(|_| {
            self.bucket
                .unexpected("write", key, "its tags cannot be read")
        })?;
        Ok(HeaderValue::try_from(tags)
            .ok()
            .filter(|tags| !tags.is_empty()))
    }
}
