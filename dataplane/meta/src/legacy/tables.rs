//! Legacy tables. They differ from today's in the rows of mounts, and do not count directories.

use super::mount::Spec;
use crate::{
    error::Result,
    table::{
        counters::Counters,
        inode,
        mount::MountRow,
        schema,
        usage::{Usages, part_of},
    },
};
use forebay_kv::{Batch, Read};
use forebay_types::{Ino, MountId};
use std::{collections::BTreeMap, sync::Arc};

/// Follows the counters in their row. No later version writes it.
const MARK: &[u8] = &[1];

/// The changes that turn legacy tables into today's; `None` for other tables. Reads every inode.
pub(crate) fn migration(reader: &dyn Read) -> Result<Option<Batch>> {
    let row = reader.get(&schema::counters())?.unwrap_or_default();
    let Ok((counters, MARK)) = postcard::take_from_bytes::<Counters>(&row) else {
        return Ok(None);
    };
    let mut batch = Batch::default();
    counters.put(&mut batch);
    let usages = Usages::load(reader)?;
    let directories = count_directories(reader)?;
    let range = schema::mounts();
    for pair in reader.scan(range.start.as_slice()..range.end.as_slice()) {
        let (key, value) = pair?;
        let id = schema::mount_of(&key)?;
        let (spec, dir, configured): (Spec, Ino, bool) = schema::decode(&value, "mount")?;
        let row = MountRow {
            spec: Arc::new(spec.current()),
            dir,
            configured,
        };
        batch.put(key, schema::encode(&row));
        let mut usage = usages.get(id).unwrap_or_default();
        usage.directories = directories.get(&id).copied().unwrap_or(0);
        batch.put(schema::usage(id), schema::encode(&usage));
    }
    Ok(Some(batch))
}

fn count_directories(reader: &dyn Read) -> Result<BTreeMap<MountId, u64>> {
    let mut counts = BTreeMap::new();
    let range = schema::inodes(Ino(0), Ino(u64::MAX));
    for pair in reader.scan(range.start.as_slice()..range.end.as_slice()) {
        if let Some((mount, part)) = part_of(&inode::decode(&pair?.1)?) {
            *counts.entry(mount).or_default() += part.directories;
        }
    }
    Ok(counts)
}
