//! Changes to a union. No object leaves the secondary store here: the leader plans that for each store.

use super::{Union, changed, directories};
use crate::{
    description::{Description, Detail},
    error::{Error, Result},
    same_bytes::has_same_bytes,
    writer::{
        Capabilities, ChangedAccess, Completed, CopySource, Deletion, Leftovers, ListedPart,
        ListedUpload, NewDirectory, NewObject, Part, PartContent, Precondition, PropertiesFrom,
        Property, Relation, StoreWriter, Upload, unable,
    },
};
use async_trait::async_trait;
use forebay_types::{AccessChange, Code, Fingerprint, Side, object::Receipt};
use futures::future::try_join;

/// What the stores have under a key.
struct Present {
    primary: Option<Fingerprint>,
    secondary: Option<Fingerprint>,
}

impl Present {
    /// The condition that a store still has the same.
    fn condition(&self, side: Side) -> Precondition {
        match side {
            Side::Primary => self.primary.clone().into(),
            Side::Secondary => self.secondary.clone().into(),
        }
    }

    /// The version that the union shows, and its store.
    fn shown(&self) -> Option<(Side, &Fingerprint)> {
        let primary = self
            .primary
            .as_ref()
            .map(|version| (Side::Primary, version));
        primary.or(self
            .secondary
            .as_ref()
            .map(|version| (Side::Secondary, version)))
    }
}

impl Union {
    async fn present(&self, key: &[u8]) -> Result<Present> {
        let (primary, secondary) =
            try_join(self.primary.version(key), self.secondary.version(key)).await?;
        // It may have moved between the two answers.
        if primary.is_none() && secondary.is_none() {
            let secondary = self.secondary.version(key).await?;
            return Ok(Present {
                primary: self.primary.version(key).await?,
                secondary,
            });
        }
        Ok(Present { primary, secondary })
    }

    /// Fails unless the union shows `expected`, or a copy that a move has made of it.
    async fn check(&self, key: &[u8], present: &Present, expected: &Fingerprint) -> Result<()> {
        let (_, shown) = present.shown().ok_or_else(|| changed(key))?;
        let is_expected = shown == expected
            || present.secondary.as_ref() == Some(expected)
                && has_same_bytes(
                    (&*self.primary, key, shown),
                    (&*self.secondary, key, expected),
                )
                .await?;
        if is_expected {
            Ok(())
        } else {
            Err(changed(key))
        }
    }

    /// What the stores have, if that meets a condition.
    async fn expect(&self, key: &[u8], condition: &Precondition) -> Result<Present> {
        let Precondition::Version(expected) = condition else {
            // The primary store checks its own part.
            return match self.secondary.version(key).await? {
                None => Ok(Present {
                    primary: None,
                    secondary: None,
                }),
                Some(_) => Err(changed(key)),
            };
        };
        let present = self.present(key).await?;
        self.check(key, &present, expected).await?;
        Ok(present)
    }

    /// What a condition on the union means for the primary store, without a request to that one if possible.
    async fn narrowed(
        &self,
        key: &[u8],
        condition: Option<&Precondition>,
    ) -> Result<Option<Precondition>> {
        let Some(condition) = condition else {
            return Ok(None);
        };
        if self.secondary.version(key).await?.is_none() {
            return Ok(Some(condition.clone()));
        }
        let present = self.expect(key, condition).await?;
        Ok(Some(present.condition(Side::Primary)))
    }

    fn primary_writer(&self) -> &dyn StoreWriter {
        let writer = self.primary.writer();
        writer.expect("a union is a writer only if its primary store is")
    }

    /// What an edit keeps of a file that only the secondary store has.
    async fn inherited(&self, key: &[u8], present: &Present) -> Result<Option<Description>> {
        if !matches!(present.shown(), Some((Side::Secondary, _))) {
            return Ok(None);
        }
        match self.secondary.describe(key, None, Detail::All).await {
            Err(error) if error.code == Code::NotFound => Err(changed(key)),
            described => Ok(Some(described?.edited())),
        }
    }

    /// The stores that have a directory, the secondary one first. Fails if one of them is read-only.
    async fn sides_with(&self, prefix: &[u8]) -> Result<Vec<Side>> {
        let mut sides = Vec::new();
        for side in [Side::Secondary, Side::Primary] {
            if self.store(side).has_directory(prefix).await? {
                self.writer_of(side)?;
                sides.push(side);
            }
        }
        Ok(sides)
    }
}

#[async_trait]
impl StoreWriter for Union {
    fn capabilities(&self) -> Capabilities {
        let primary = self.primary_writer().capabilities();
        let secondary = self.writer_of(Side::Secondary);
        let secondary = secondary.map_or(primary, StoreWriter::capabilities);
        // A rename may delete from either store.
        let has_safe_deletes = primary.has_safe_deletes && secondary.has_safe_deletes;
        Capabilities {
            max_copy: primary.max_copy.min(secondary.max_copy),
            has_safe_deletes,
            has_safe_renames: has_safe_deletes,
            ..primary
        }
    }

    fn relation(&self, object: &Description) -> Relation {
        let mut relation = self.primary_writer().relation(object);
        if let Some(secondary) = self.secondary.writer() {
            relation.keys.extend(secondary.relation(object).keys);
        }
        relation
    }

    fn check_key(&self, key: &[u8]) -> Result<()> {
        self.primary_writer().check_key(key)
    }

    async fn enforces_conditions(&self) -> Result<bool> {
        self.primary_writer().enforces_conditions().await
    }

    async fn put(&self, object: NewObject<'_>) -> Result<Receipt> {
        let mut inherited = None;
        let condition = match (object.properties, object.condition) {
            (PropertiesFrom::Client { .. }, _) | (_, None) => {
                self.narrowed(object.key, object.condition).await?
            }
            (properties, Some(condition)) => {
                let present = self.expect(object.key, condition).await?;
                if matches!(properties, PropertiesFrom::Replaced) {
                    inherited = self.inherited(object.key, &present).await?;
                }
                Some(present.condition(Side::Primary))
            }
        };
        let object = NewObject {
            condition: condition.as_ref(),
            properties: inherited
                .as_ref()
                .map_or(object.properties, PropertiesFrom::Original),
            ..object
        };
        self.primary_writer().put(object).await
    }

    async fn create_upload(&self, key: &[u8], properties: PropertiesFrom<'_>) -> Result<Upload> {
        let mut inherited = None;
        if matches!(properties, PropertiesFrom::Replaced) {
            inherited = self.inherited(key, &self.present(key).await?).await?;
        }
        let properties = inherited
            .as_ref()
            .map_or(properties, PropertiesFrom::Original);
        self.primary_writer().create_upload(key, properties).await
    }

    async fn upload_part(
        &self,
        upload: &Upload,
        number: u32,
        content: PartContent<'_>,
    ) -> Result<Part> {
        let content = match content {
            // That object may be in the secondary store.
            PartContent::Copied { original: None, .. } => {
                return Err(unable("reuse parts in a mount with two stores"));
            }
            PartContent::Unchecked(bytes) => bytes.into(),
            content => content,
        };
        self.primary_writer()
            .upload_part(upload, number, content)
            .await
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: Option<&Precondition>,
    ) -> Result<Completed> {
        let condition = self.narrowed(&upload.key, condition).await?;
        self.primary_writer()
            .complete_upload(upload, parts, condition.as_ref())
            .await
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<bool> {
        self.primary_writer().abort_upload(upload).await
    }

    async fn list_parts(&self, upload: &Upload) -> Result<Vec<ListedPart>> {
        self.primary_writer().list_parts(upload).await
    }

    async fn list_uploads(&self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        self.primary_writer().list_uploads(prefix).await
    }

    /// The copy of a key is in the store of its original.
    async fn copy(
        &self,
        from: CopySource<'_>,
        expected: &Fingerprint,
        to: &[u8],
    ) -> Result<Receipt> {
        if matches!(from, CopySource::Described(..)) {
            return self.primary_writer().copy(from, expected, to).await;
        }
        let (from, condition) = from.own()?;
        let (source, target) = try_join(self.present(from), self.expect(to, condition)).await?;
        self.check(from, &source, expected).await?;
        let (side, version) = source.shown().ok_or_else(|| changed(from))?;
        if side == Side::Secondary
            && (!self.is_secondary_writable || self.primary.version(to).await?.is_some())
        {
            return Err(Error::new(
                Code::Unsupported,
                "the copy has to go to the other store",
            ));
        }
        self.writer_of(side)?
            .copy(CopySource::Key(from, &target.condition(side)), version, to)
            .await
    }

    async fn set_property(&self, key: &[u8], property: Property<'_>) -> Result<()> {
        let side = match property {
            Property::Tags(_) => self.side_with(key).await?,
            Property::Mode(_) => Side::Primary,
        };
        self.writer_of(side)?.set_property(key, property).await
    }

    async fn change_access(
        &self,
        key: &[u8],
        expected: Option<&Fingerprint>,
        change: AccessChange,
    ) -> Result<ChangedAccess> {
        let mut changed = ChangedAccess::default();
        // The primary store comes last, because the mount shows its answer. A read-only store stays as it is.
        for side in [Side::Secondary, Side::Primary] {
            let is_there = match expected {
                Some(_) => self.side_with(key).await? == side,
                None => key.is_empty() || self.store(side).has_directory(key).await?,
            };
            if is_there && let Ok(writer) = self.writer_of(side) {
                changed = writer.change_access(key, expected, change).await?;
            }
        }
        Ok(changed)
    }

    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let there = self.expect(to, condition).await?.condition(Side::Primary);
        self.primary_writer()
            .rename(from, expected, to, &there)
            .await
    }

    async fn delete(&self, key: &[u8], deletion: Deletion<'_>) -> Result<()> {
        self.primary_writer().delete(key, deletion).await
    }

    async fn check_copyable(&self, prefix: &[u8]) -> Result<()> {
        for side in self.sides_with(prefix).await? {
            self.writer_of(side)?.check_copyable(prefix).await?;
        }
        Ok(())
    }

    async fn rename_directory(&self, from: &[u8], to: &[u8]) -> Result<bool> {
        // Two renames would not be one step.
        let [side] = self.sides_with(from).await?[..] else {
            return Ok(false);
        };
        directories::create_parent(&**self.store(side), to).await?;
        self.writer_of(side)?.rename_directory(from, to).await
    }

    async fn create_directory(&self, prefix: &[u8]) -> Result<()> {
        self.primary_writer().create_directory(prefix).await
    }

    async fn create_directory_as(&self, prefix: &[u8], new: NewDirectory<'_>) -> Result<bool> {
        self.primary_writer().create_directory_as(prefix, new).await
    }

    async fn remove_directory(&self, prefix: &[u8], leftovers: Leftovers) -> Result<()> {
        for side in self.sides_with(prefix).await? {
            match leftovers {
                Leftovers::Delete => directories::remove(&**self.store(side), prefix).await?,
                Leftovers::Keep => {
                    self.writer_of(side)?
                        .remove_directory(prefix, leftovers)
                        .await?;
                }
            }
        }
        Ok(())
    }
}
