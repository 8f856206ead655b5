//! Changes to a union. No object leaves the secondary store here: the leader plans that for each store.

use super::{Union, changed, directories};
use crate::{
    description::Description,
    error::{Error, Result},
    object_api::ObjectApi,
    same_bytes::has_same_bytes,
    writer::{LargePart, Limits, Part, Precondition, Request, StoreWriter, Upload},
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, Fingerprint, Side};
use futures::future::try_join;
use std::ops::Range;

/// What the stores have under a key.
pub(super) struct Present {
    primary: Option<Fingerprint>,
    secondary: Option<Fingerprint>,
}

impl Present {
    /// The condition that a store still has the same.
    pub(super) fn condition(&self, side: Side) -> Precondition {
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
    pub(super) async fn expect(&self, key: &[u8], condition: &Precondition) -> Result<Present> {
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

    /// What an edit keeps of a file that only the secondary store has.
    async fn inherited(&self, key: &[u8], present: &Present) -> Result<Option<Description>> {
        if !matches!(present.shown(), Some((Side::Secondary, _))) {
            return Ok(None);
        }
        match self.secondary.describe(key).await {
            Err(error) if error.code == Code::NotFound => Err(changed(key)),
            described => Ok(Some(described?.edited())),
        }
    }

    /// The stores that have a directory, the secondary one first. Fails if one of them is read-only.
    pub(super) async fn sides_with(&self, prefix: &[u8]) -> Result<Vec<Side>> {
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
    fn limits(&self) -> Limits {
        self.primary
            .writer()
            .map_or(Limits::NONE, StoreWriter::limits)
    }

    fn max_copy(&self) -> u64 {
        Side::BOTH
            .iter()
            .filter_map(|side| self.writer_of(*side).ok())
            .map(StoreWriter::max_copy)
            .fold(u64::MAX, u64::min)
    }

    fn copies_parts_of(&self, original: &Description) -> bool {
        self.primary
            .writer()
            .is_some_and(|writer| writer.copies_parts_of(original))
    }

    fn object_api(&self) -> Option<&dyn ObjectApi> {
        self.primary
            .writer()?
            .object_api()
            .map(|_| self as &dyn ObjectApi)
    }

    fn spares_later_versions(&self, _: Request) -> bool {
        Side::BOTH
            .iter()
            .filter_map(|side| self.writer_of(*side).ok())
            .all(|writer| writer.spares_later_versions(Request::Delete))
    }

    fn unanswered(&self) -> u64 {
        Side::BOTH
            .iter()
            .filter_map(|side| self.writer_of(*side).ok())
            .map(StoreWriter::unanswered)
            .sum()
    }

    fn drops(&self, original: &Description) -> Vec<&'static str> {
        self.primary
            .writer()
            .map_or_else(Vec::new, |writer| writer.drops(original))
    }

    async fn copy_mode(&self, key: &[u8], original: &Description) -> Result<()> {
        self.writer_of(Side::Primary)?
            .copy_mode(key, original)
            .await
    }

    fn check_key(&self, key: &[u8]) -> Result<()> {
        self.writer_of(Side::Primary)?.check_key(key)
    }

    async fn enforces_conditions(&self) -> Result<bool> {
        self.writer_of(Side::Primary)?.enforces_conditions().await
    }

    async fn put(
        &self,
        key: &[u8],
        content: Bytes,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (present, writer) = (
            self.expect(key, condition).await?,
            self.writer_of(Side::Primary)?,
        );
        let there = present.condition(Side::Primary);
        match self.inherited(key, &present).await? {
            Some(original) => writer.put_with(key, content, &original, &there).await,
            None => writer.put(key, content, &there).await,
        }
    }

    async fn put_with(
        &self,
        key: &[u8],
        content: Bytes,
        original: &Description,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (present, writer) = (
            self.expect(key, condition).await?,
            self.writer_of(Side::Primary)?,
        );
        writer
            .put_with(key, content, original, &present.condition(Side::Primary))
            .await
    }

    async fn create_upload(&self, key: &[u8]) -> Result<Upload> {
        match self.inherited(key, &self.present(key).await?).await? {
            Some(original) => self.create_upload_with(key, &original).await,
            None => self.writer_of(Side::Primary)?.create_upload(key).await,
        }
    }

    async fn create_upload_with(&self, key: &[u8], original: &Description) -> Result<Upload> {
        self.writer_of(Side::Primary)?
            .create_upload_with(key, original)
            .await
    }

    async fn upload_large_part(
        &self,
        upload: &Upload,
        number: u32,
        content: &dyn LargePart,
    ) -> Result<Part> {
        self.writer_of(Side::Primary)?
            .upload_large_part(upload, number, content)
            .await
    }

    async fn upload_part(&self, upload: &Upload, number: u32, content: Bytes) -> Result<Part> {
        self.writer_of(Side::Primary)?
            .upload_part(upload, number, content)
            .await
    }

    async fn copy_part(
        &self,
        upload: &Upload,
        number: u32,
        version: &Fingerprint,
        range: Range<u64>,
    ) -> Result<Part> {
        self.writer_of(Side::Primary)?
            .copy_part(upload, number, version, range)
            .await
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (present, writer) = (
            self.expect(&upload.key, condition).await?,
            self.writer_of(Side::Primary)?,
        );
        writer
            .complete_upload(upload, parts, &present.condition(Side::Primary))
            .await
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<()> {
        self.writer_of(Side::Primary)?.abort_upload(upload).await
    }

    /// The copy is in the store of its original.
    async fn copy(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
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
            .copy(from, version, to, &target.condition(side))
            .await
    }

    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let there = self.expect(to, condition).await?.condition(Side::Primary);
        self.writer_of(Side::Primary)?
            .rename(from, expected, to, &there)
            .await
    }

    async fn delete(&self, key: &[u8], expected: &Fingerprint) -> Result<()> {
        self.writer_of(Side::Primary)?.delete(key, expected).await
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
        self.writer_of(Side::Primary)?
            .create_directory(prefix)
            .await
    }

    async fn remove_directory(&self, prefix: &[u8]) -> Result<()> {
        for side in self.sides_with(prefix).await? {
            directories::remove(&**self.store(side), prefix).await?;
        }
        Ok(())
    }
}
