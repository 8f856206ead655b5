//! The mount table, and the directories that lead to mount points.

use super::{freeze::Freeze, schema};
use crate::error::Result;
use forebay_kv::Read;
use forebay_types::{Ino, MountId, MountSpec};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A row of the mount table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MountRow {
    pub(crate) spec: Arc<MountSpec>,
    /// Its directory ([`Ino::ROOT`] for `/`).
    pub(crate) dir: Ino,
    /// Whether it comes from the configuration of the masters, or was requested.
    pub(crate) configured: bool,
}

/// The whole mount table in memory, with the directories that lead to mount points.
#[derive(Clone, Default)]
pub(crate) struct Mounts {
    pub(crate) rows: BTreeMap<MountId, MountRow>,
    pub(crate) freezes: BTreeMap<MountId, Freeze>,
    /// Mount points other than `/`.
    pub(crate) points: BTreeSet<Ino>,
    /// For each directory, its children that are mount points or lead to one.
    pub(crate) ways: BTreeMap<Ino, BTreeSet<Ino>>,
}

impl Mounts {
    pub(crate) fn rows(&self) -> &BTreeMap<MountId, MountRow> {
        &self.rows
    }

    pub(crate) fn get(&self, id: MountId) -> Option<&MountRow> {
        self.rows.get(&id)
    }

    pub(crate) fn at(&self, path: &str) -> Option<(MountId, &MountRow)> {
        self.rows
            .iter()
            .find(|(_, row)| row.spec.path == path)
            .map(|(id, row)| (*id, row))
    }

    pub(crate) fn of_tenant(&self, tenant: &str) -> impl Iterator<Item = MountId> {
        let rows = self.rows.iter();
        let own = rows.filter(move |(_, row)| row.spec.tenant() == tenant);
        own.map(|(id, _)| *id)
    }

    /// Except `/`, which has no name.
    pub(crate) fn is_mount_point(&self, ino: Ino) -> bool {
        self.points.contains(&ino)
    }

    /// Whether there is a mount point below a directory.
    pub(crate) fn leads_to_one(&self, dir: Ino) -> bool {
        self.ways.contains_key(&dir)
    }

    /// The children of a directory that are mount points or lead to one.
    pub(crate) fn on_the_way(&self, dir: Ino) -> BTreeSet<Ino> {
        self.ways.get(&dir).cloned().unwrap_or_default()
    }
}

pub(crate) fn rows(reader: &dyn Read) -> Result<BTreeMap<MountId, MountRow>> {
    let range = schema::mounts();
    let rows = reader.scan(range.start.as_slice()..range.end.as_slice());
    rows.map(|row| {
        let (key, value) = row?;
        Ok((schema::mount_of(&key)?, schema::decode(&value, "mount")?))
    })
    .collect()
}
