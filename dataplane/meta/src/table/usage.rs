//! The number of files and bytes of each mount.
//!
//! The figures of a mount are the sum of [`part_of`] over its rows in the inode table, orphans excepted.

use super::{
    counters::Counters,
    inode::{Body, InodeRow},
    schema,
};
use crate::error::Result;
use forebay_kv::{Batch, Read};
use forebay_types::MountId;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    ops::{AddAssign, SubAssign},
};

/// What is known of a mount. A file that is removed or replaced no longer counts; what is below a removed
/// directory counts until it is reaped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    pub files: u64,
    pub bytes: u64,
    /// Directories that were never listed, or must be listed again.
    pub unlisted: u64,
    /// When the latest complete listing of a directory started; 0: never. The only figure that is not a sum
    /// over rows, since the directory may be gone.
    pub last_sync_ns: i64,
    pub directories: u64,
}

impl AddAssign for Usage {
    fn add_assign(&mut self, part: Usage) {
        self.files += part.files;
        self.directories += part.directories;
        self.bytes = self.bytes.saturating_add(part.bytes);
        self.unlisted += part.unlisted;
        self.last_sync_ns = self.last_sync_ns.max(part.last_sync_ns);
    }
}

impl SubAssign for Usage {
    fn sub_assign(&mut self, part: Usage) {
        self.files = self.files.saturating_sub(part.files);
        self.directories = self.directories.saturating_sub(part.directories);
        self.bytes = self.bytes.saturating_sub(part.bytes);
        self.unlisted = self.unlisted.saturating_sub(part.unlisted);
    }
}

/// The contribution of a row.
pub(crate) fn part_of(row: &InodeRow) -> Option<(MountId, Usage)> {
    if row.place.as_ref().is_some_and(|place| place.gone) {
        return None;
    }
    match &row.body {
        Body::File(file) => {
            let part = Usage {
                files: 1,
                bytes: file.size,
                ..Usage::default()
            };
            Some((file.mount, part))
        }
        Body::Directory(directory) => {
            let owner = directory.owner.as_ref()?;
            let part = Usage {
                directories: 1,
                unlisted: u64::from(!owner.is_scratch() && directory.synced_ns.is_none()),
                last_sync_ns: directory.synced_ns.unwrap_or(0),
                ..Usage::default()
            };
            Some((owner.mount, part))
        }
    }
}

/// The figures of all mounts as of the last commit, in memory and as rows.
pub(crate) struct Usages(RwLock<BTreeMap<MountId, Usage>>);

impl Usages {
    pub(crate) fn load(reader: &dyn Read) -> Result<Usages> {
        let range = schema::usages();
        let rows = reader.scan(range.start.as_slice()..range.end.as_slice());
        let rows = rows.map(|row| {
            let (key, mut value) = row?;
            // Rows from before version 0.2.0 end before `directories`.
            value.push(0);
            Ok((schema::mount_of(&key)?, schema::decode(&value, "usage")?))
        });
        Ok(Usages(RwLock::new(rows.collect::<Result<_>>()?)))
    }

    pub(crate) fn get(&self, mount: MountId) -> Option<Usage> {
        self.0.read().get(&mount).copied()
    }

    /// After a commit.
    pub(crate) fn take_over(&self, changes: UsageChanges) {
        if changes.0.is_empty() {
            return;
        }
        let mut usages = self.0.write();
        for (mount, usage) in changes.0 {
            match usage {
                Some(usage) => usages.insert(mount, usage),
                None => usages.remove(&mount),
            };
        }
    }
}

/// The figures after the commands of a batch. Rows of unknown mounts do not count.
#[derive(Default)]
pub(crate) struct UsageChanges(BTreeMap<MountId, Option<Usage>>);

impl UsageChanges {
    pub(crate) fn begin(&mut self, mount: MountId) {
        self.0.insert(mount, Some(Usage::default()));
    }

    pub(crate) fn end(&mut self, mount: MountId) {
        self.0.insert(mount, None);
    }

    /// Whether rows of a mount count.
    pub(crate) fn counts(&self, before: &Usages, mount: MountId) -> bool {
        match self.0.get(&mount) {
            Some(usage) => usage.is_some(),
            None => before.get(mount).is_some(),
        }
    }

    /// Counts a new row.
    pub(crate) fn add(&mut self, before: &Usages, row: &InodeRow, counters: &Counters) {
        self.change(before, part_of(row), |usage, part| {
            *usage += part;
            let last = [usage.last_sync_ns, part.last_sync_ns];
            let last = last.into_iter().filter_map(|at| counters.past(at)).max();
            usage.last_sync_ns = last.unwrap_or(0);
        });
    }

    /// No longer counts a row.
    pub(crate) fn subtract(&mut self, before: &Usages, row: &InodeRow) {
        self.change(before, part_of(row), |usage, part| *usage -= part);
    }

    fn change(
        &mut self,
        before: &Usages,
        part: Option<(MountId, Usage)>,
        change: impl FnOnce(&mut Usage, Usage),
    ) {
        let Some((mount, part)) = part.filter(|(_, part)| *part != Usage::default()) else {
            return;
        };
        let usage = self.0.entry(mount).or_insert_with(|| before.get(mount));
        if let Some(usage) = usage {
            change(usage, part);
        }
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    pub(crate) fn put(&self, batch: &mut Batch) {
        for (mount, usage) in &self.0 {
            match usage {
                Some(usage) => batch.put(schema::usage(*mount), schema::encode(usage)),
                None => batch.delete(schema::usage(*mount)),
            }
        }
    }
}
