//! Keys that a file system cannot show: a row for each key, by directory, and totals by mount.

use super::schema;
use crate::{
    command::{Problem, ProblemReason},
    error::Result,
};
use bytes::Bytes;
use forebay_kv::Read;
use forebay_types::{Ino, MountId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Serialize, Deserialize)]
pub(crate) struct ProblemRow {
    pub(crate) mount: MountId,
    pub(crate) reason: ProblemReason,
}

/// How many problems a mount has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    /// Problems with a row.
    pub(crate) recorded: u64,
    /// Problems without a row.
    pub(crate) beyond: u64,
}

pub(crate) fn load_totals(reader: &dyn Read) -> Result<BTreeMap<MountId, Totals>> {
    let range = schema::all_problem_totals();
    let rows = reader.scan(range.start.as_slice()..range.end.as_slice());
    rows.map(|row| {
        let (key, value) = row?;
        Ok((
            schema::mount_of(&key)?,
            schema::decode(&value, "totals of problems")?,
        ))
    })
    .collect()
}

/// Up to `limit` problems, and their total number.
pub(crate) fn list(reader: &dyn Read, limit: usize) -> Result<(Vec<(MountId, Problem)>, u64)> {
    let totals = load_totals(reader)?;
    let mut problems = Vec::new();
    let range = schema::problems();
    for row in reader.scan(range.start.as_slice()..range.end.as_slice()) {
        if problems.len() >= limit {
            break;
        }
        let (key, value) = row?;
        let ProblemRow { mount, reason } = schema::decode(&value, "problem")?;
        if totals.contains_key(&mount) {
            problems.push((
                mount,
                Problem {
                    key: schema::into_store_key(key),
                    reason,
                },
            ));
        }
    }
    Ok((problems, count(&totals)))
}

/// The problems of all mounts.
pub(crate) fn count(totals: &BTreeMap<MountId, Totals>) -> u64 {
    let mounts = totals.values();
    mounts.map(|totals| totals.recorded + totals.beyond).sum()
}

pub(crate) fn in_directory(reader: &dyn Read, dir: Ino) -> Result<Vec<(Bytes, ProblemRow)>> {
    let range = schema::problems_in(dir);
    let rows = reader.scan(range.start.as_slice()..range.end.as_slice());
    rows.map(|row| {
        let (key, value) = row?;
        Ok((
            schema::into_store_key(key),
            schema::decode(&value, "problem")?,
        ))
    })
    .collect()
}

/// Problems of a directory that have no row.
pub(crate) fn beyond(reader: &dyn Read, dir: Ino) -> Result<u64> {
    let value = reader.get(&schema::problems_beyond(dir))?;
    value.map_or(Ok(0), |bytes| schema::decode(&bytes, "count of problems"))
}
