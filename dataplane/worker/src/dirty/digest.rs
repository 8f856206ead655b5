//! Recognizes earlier contents of a dirty file in the under store. They get there without the owner's knowledge when the
//! response to an upload is lost, or when a holder stores its replica. To replace them is no conflict.

use super::table::Entry;
use crate::{dirty::Dirty, draft::size, source::from_ufs};
use forebay_client::{DraftRecord, Result, Upload};
use forebay_proto::v1::Digest;
use forebay_types::{Code, ContentId, Fingerprint, MountId, PAGE_SIZE};
use forebay_ufs::UnderStore;
use futures::TryStreamExt as _;
use std::{fs::File, ops::Range, sync::Arc};

/// Most earlier contents in a record.
const MAX_EARLIER: usize = 32;

pub(crate) fn extend(digest: Digest, bytes: &[u8]) -> Digest {
    Digest {
        size: digest.size + bytes.len() as u64,
        crc32c: crc32c::crc32c_append(digest.crc32c, bytes),
    }
}

/// The ranges in which a file is read.
pub(crate) fn pieces(size: u64) -> impl Iterator<Item = Range<u64>> {
    (0..size)
        .step_by(PAGE_SIZE as usize)
        .map(move |start| start..size.min(start + PAGE_SIZE))
}

/// Adds to a list of earlier contents, which keeps the oldest and the newest ones.
pub(super) fn remember(earlier: &mut Vec<Digest>, more: impl IntoIterator<Item = Digest>) {
    for digest in more {
        earlier.retain(|known| *known != digest);
        if earlier.len() >= MAX_EARLIER {
            earlier.remove(MAX_EARLIER / 2);
        }
        earlier.push(digest);
    }
}

impl Dirty {
    pub(super) async fn digest(&self, content: &Arc<File>) -> Result<Digest> {
        let mut digest = Digest::default();
        for range in pieces(size(content)?) {
            digest = extend(digest, &self.drafts.part(content, range).await?);
        }
        Ok(digest)
    }

    /// The entries with a key that were written on the same node as `content`.
    fn versions(&self, content: ContentId, mount: MountId, key: &[u8]) -> Vec<Entry> {
        let mut versions = self.table.lock().with_key(key);
        versions.retain(|entry| {
            entry.mount() == mount && (entry.content == content || !entry.row.is_replica)
        });
        versions
    }

    /// The lists `earlier` and `attempted` for a new record of `content`.
    pub(super) async fn earlier_contents(
        &self,
        content: ContentId,
        record: &DraftRecord,
    ) -> Result<[Vec<Digest>; 2]> {
        let (mut earlier, stored) = (Vec::new(), record.stored.clone().map(Into::into));
        let mut attempted = Vec::new();
        for entry in self.versions(content, record.mount, &record.key) {
            // Otherwise the owner has learned since what the under store has.
            if entry
                .row
                .file
                .as_ref()
                .is_some_and(|file| file.stored == stored)
            {
                remember(&mut earlier, entry.row.earlier.clone());
                remember(&mut attempted, entry.row.attempted.clone());
            }
            if entry.content == content {
                continue;
            }
            remember(&mut earlier, entry.row.digest);
            if record.maybe_stored
                && let Some(replaced) = self.open(&entry).await?
            {
                remember(&mut attempted, [self.digest(&replaced).await?]);
            }
        }
        Ok([earlier, attempted])
    }

    /// The version of an object, if that has an earlier content of this file.
    pub(crate) async fn find_earlier(
        &self,
        store: &dyn UnderStore,
        content: &File,
        to: &Upload,
    ) -> Result<Option<Fingerprint>> {
        let id = super::id_of(content)?;
        let mut versions = self.versions(id, to.mount, &to.key);
        if versions.iter().any(|entry| entry.content == id) {
            // The others may be later ones.
            versions.retain(|entry| entry.content == id);
        }
        let rows = versions.into_iter().map(|entry| entry.row);
        let earlier: Vec<_> = rows
            .flat_map(|row| {
                row.earlier
                    .into_iter()
                    .chain(row.attempted)
                    .chain(row.digest)
            })
            .collect();
        if earlier.is_empty() {
            return Ok(None);
        }
        match matching(store, &to.key, &earlier).await {
            Err(error) if matches!(error.code, Code::NotFound | Code::Stale) => Ok(None),
            found => found.map_err(|error| from_ufs(&error)),
        }
    }
}

async fn matching(
    store: &dyn UnderStore,
    key: &[u8],
    earlier: &[Digest],
) -> forebay_ufs::Result<Option<Fingerprint>> {
    let found = store.stat(key).await?.fingerprint;
    if earlier.iter().all(|digest| digest.size != found.size) {
        return Ok(None);
    }
    let mut digest = Digest::default();
    if found.size > 0 {
        let mut body = store.read(key, 0..found.size, &found).await?.bytes;
        while let Some(bytes) = body.try_next().await? {
            digest = extend(digest, &bytes);
        }
    }
    Ok(earlier.contains(&digest).then_some(found))
}
