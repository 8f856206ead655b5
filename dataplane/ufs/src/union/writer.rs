//! Changes to a union. A name leaves the secondary store first, so that no older version appears after a crash.

use super::{Union, changed, directories};
use crate::{
    error::{Error, Result},
    object_api::{Headers, ObjectApi},
    transfer::{has_same_bytes, transfer},
    writer::{
        LargePart, Limits, PART_SIZE, Part, Precondition, StoreWriter, Upload, delete_original,
    },
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, Fingerprint, Side};
use futures::future::try_join;

/// Largest object that a rename takes from one store to the other. The program waits for that.
const MAX_TRANSFERRED: u64 = 4 * PART_SIZE;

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

    /// To be called when the primary store has new content in place of what was `present`.
    async fn replaced(&self, key: &[u8], present: &Present, condition: &Precondition) {
        if self.deletes_replaced
            && present.condition(Side::Secondary) == *condition
            && let Err(error) = self.delete_secondary(key, present).await
        {
            tracing::warn!(%error, key = %key.escape_ascii(), "a replaced version stays in the secondary store");
        }
    }

    async fn delete_secondary(&self, key: &[u8], present: &Present) -> Result<()> {
        match &present.secondary {
            Some(version) => self.writer_of(Side::Secondary)?.delete(key, version).await,
            None => Ok(()),
        }
    }

    /// Copies or renames an object. It stays in its store, unless the primary one would hide it there.
    async fn place(
        &self,
        (from, expected): (&[u8], &Fingerprint),
        (to, condition): (&[u8], &Precondition),
        is_rename: bool,
    ) -> Result<Fingerprint> {
        let (source, target) = try_join(self.present(from), self.present(to)).await?;
        self.check(from, &source, expected).await?;
        match condition {
            Precondition::Version(expected) => self.check(to, &target, expected).await?,
            Precondition::Absent if target.shown().is_some() => return Err(changed(to)),
            Precondition::Absent => {}
        }
        if is_rename && source.secondary.is_some() {
            self.writer_of(Side::Secondary)?;
        }
        let (side, version) = source.shown().ok_or_else(|| changed(from))?;
        if side == Side::Secondary && (target.primary.is_some() || !self.is_secondary_writable) {
            if version.size > MAX_TRANSFERRED {
                let text =
                    "the file is too large to take it from the secondary store to the primary one";
                return Err(Error::new(Code::Unsupported, text));
            }
            let (primary, there) = (
                self.writer_of(Side::Primary)?,
                target.condition(Side::Primary),
            );
            let copy = transfer((&*self.secondary, from), version, (primary, to), &there).await?;
            if is_rename {
                delete_original(self.writer_of(side)?, from, version).await?;
            }
            return Ok(copy);
        }
        let (writer, there) = (self.writer_of(side)?, target.condition(side));
        let placed = if is_rename {
            if side == Side::Primary {
                self.delete_secondary(from, &source).await?;
            }
            if super::parent(from) != super::parent(to) {
                directories::create_parent(&**self.store(side), to).await?;
            }
            writer.rename(from, version, to, &there).await?
        } else {
            writer.copy(from, version, to, &there).await?
        };
        if side == Side::Primary {
            self.replaced(to, &target, condition).await;
        }
        Ok(placed)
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

    fn object_api(&self) -> Option<&dyn ObjectApi> {
        self.primary
            .writer()?
            .object_api()
            .map(|_| self as &dyn ObjectApi)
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
        self.put_with(key, content, &Headers::new(), condition)
            .await
    }

    async fn put_with(
        &self,
        key: &[u8],
        content: Bytes,
        headers: &Headers,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (present, writer) = (
            self.expect(key, condition).await?,
            self.writer_of(Side::Primary)?,
        );
        let stored = writer
            .put_with(key, content, headers, &present.condition(Side::Primary))
            .await?;
        self.replaced(key, &present, condition).await;
        Ok(stored)
    }

    async fn create_upload(&self, key: &[u8]) -> Result<Upload> {
        self.writer_of(Side::Primary)?.create_upload(key).await
    }

    async fn create_upload_with(&self, key: &[u8], headers: &Headers) -> Result<Upload> {
        self.writer_of(Side::Primary)?
            .create_upload_with(key, headers)
            .await
    }

    async fn create_copy(&self, key: &[u8], from: &[u8]) -> Result<Upload> {
        match self.primary.version(from).await? {
            Some(_) => self.writer_of(Side::Primary)?.create_copy(key, from).await,
            None => {
                self.create_upload_with(key, &self.secondary.headers(from).await?)
                    .await
            }
        }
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
        let stored = writer
            .complete_upload(upload, parts, &present.condition(Side::Primary))
            .await?;
        self.replaced(&upload.key, &present, condition).await;
        Ok(stored)
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<()> {
        self.writer_of(Side::Primary)?.abort_upload(upload).await
    }

    async fn copy(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        self.place((from, expected), (to, condition), false).await
    }

    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        self.place((from, expected), (to, condition), true).await
    }

    async fn delete(&self, key: &[u8], expected: &Fingerprint) -> Result<()> {
        let present = self.present(key).await?;
        if present.shown().is_some() {
            self.check(key, &present, expected).await?;
        }
        self.delete_secondary(key, &present).await?;
        match &present.primary {
            Some(version) => self.writer_of(Side::Primary)?.delete(key, version).await,
            None => Ok(()),
        }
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
