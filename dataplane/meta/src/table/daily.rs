//! What each mount has used and cost, by day.

use super::schema;
use crate::error::Result;
use forebay_kv::{Batch, Read};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DailyUsage {
    /// Since the Unix epoch, in UTC.
    pub day: u32,
    /// Of the mount.
    pub path: String,
    pub uri: String,
    pub cached_byte_hours: u64,
    /// The counters of its traffic. A later version may append some.
    pub counts: Vec<u64>,
}

impl DailyUsage {
    /// Days for which rows are kept.
    pub const KEPT: u32 = 400;
}

/// Adds to rows, which differ in day or path, and deletes those that have expired with their days.
pub(crate) fn add(reader: &dyn Read, batch: &mut Batch, rows: &[DailyUsage]) -> Result<()> {
    for new in rows {
        let (key, mut sum) = (schema::daily(new.day, new.path.as_bytes()), new.clone());
        if let Some(bytes) = reader.get(&key)? {
            let old: DailyUsage = schema::decode(&bytes, "daily usage")?;
            sum.cached_byte_hours = sum.cached_byte_hours.saturating_add(old.cached_byte_hours);
            sum.counts.resize(sum.counts.len().max(old.counts.len()), 0);
            for (sum, old) in sum.counts.iter_mut().zip(old.counts) {
                *sum = sum.saturating_add(old);
            }
        }
        batch.put(key, schema::encode(&sum));
    }
    if let Some(first) = rows
        .first()
        .and_then(|row| row.day.checked_sub(DailyUsage::KEPT))
    {
        batch.delete_range(schema::daily(0, b"")..schema::daily(first + 1, b""));
    }
    Ok(())
}
