//! The table of warm-ups.

use super::schema;
use crate::error::Result;
use bytes::Bytes;
use forebay_kv::Read;
use serde::{Deserialize, Serialize};

/// Which files to load, and where to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarmupSpec {
    /// The directory or file to load.
    pub path: Bytes,
    /// Globs for the path relative to `path`; empty: all files.
    pub include: Vec<String>,
    /// Only files that were modified within this many seconds before the run; 0: all.
    pub newer_than_s: u64,
    /// The number of workers; 0: all of them.
    pub copies: u32,
    /// Whether to pin the files.
    pub pin: bool,
    /// Limit for reading from the under stores, in bytes per second; 0: none.
    pub bandwidth: u64,
}

impl WarmupSpec {
    /// Whether both select the same files.
    pub(crate) fn same_files(&self, other: &WarmupSpec) -> bool {
        self.path == other.path && self.include == other.include
    }
}

/// The result of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarmupEnd {
    /// Nanoseconds since the Unix epoch.
    pub at_ns: i64,
    pub files_total: u64,
    pub bytes_total: u64,
    /// Files that are cached on all workers that should have them.
    pub files_done: u64,
    pub bytes_done: u64,
    /// Files that could not be loaded.
    pub files_failed: u64,
    /// The first failures: path and reason.
    pub failures: Vec<(Bytes, String)>,
    /// The number of workers.
    pub workers: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warmup {
    /// Identifies the run.
    pub run: String,
    pub spec: WarmupSpec,
    /// When the run started, nanoseconds since the Unix epoch.
    pub started_ns: i64,
    /// `None` while it runs.
    pub end: Option<WarmupEnd>,
    /// Former settings whose pins must be released before the run starts.
    pub former: Vec<WarmupSpec>,
    /// Removed, but kept until its pins are released.
    pub removed: bool,
}

impl Warmup {
    pub(crate) fn holds(&self) -> bool {
        self.spec.pin || !self.former.is_empty()
    }
}

/// Says that a run of a warm-up goes on to load new files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Following {
    pub run: String,
    pub is_cancelled: bool,
}

impl Following {
    /// That of this run, if there is one.
    pub(crate) fn load(reader: &dyn Read, name: &str, run: &str) -> Result<Option<Following>> {
        let row = reader.get(&schema::following(name))?;
        let row = row.map(|row| schema::decode::<Following>(&row, "following of a warm-up"));
        Ok(row.transpose()?.filter(|following| following.run == run))
    }
}

/// How far a run has loaded all files: those of directories with lower paths, and in this one up to a name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarmupPosition {
    /// Relative to the path of the warm-up: empty, or ending in `/`.
    pub dir: Vec<u8>,
    pub name: Vec<u8>,
}
