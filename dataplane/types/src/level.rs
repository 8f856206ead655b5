//! Feature levels, which let versions run side by side (`docs/decisions/0038-feature-levels.md`).

use serde::{Deserialize, Serialize};
use std::fmt;

/// The release that has introduced [`Level::FLOOR`].
const FLOOR_RELEASE: &str = "0.5";

/// A set of journal commands, mount options and stored formats. Each level includes those below it.
///
/// A cluster uses nothing above its level, and raises it only when all of its processes know the new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub u32);

impl Level {
    /// The level of data that was stored without one.
    pub const BASE: Level = Level(0);
    /// From here on, a journal may hold the commands that a migration has translated.
    pub const TRANSLATED: Level = Level(1);
    /// From here on, applying the journal records when objects were uploaded, and which publications are late.
    pub const DESCRIBED: Level = Level(2);
    /// The highest level of the previous release. Every leader raises its cluster to it.
    pub const FLOOR: Level = Level(3);
    /// From here on, the tree has the modes and owners that directories and HDFS report.
    pub const STORED_ACCESS: Level = Level(4);
    /// From here on, mounts with `write=back` change the tree first, and the outbox has what their stores lack.
    /// Locks count on all nodes by default.
    pub const OUTBOX: Level = Level(5);
    /// The highest level that this version knows.
    pub const HIGHEST: Level = Level::OUTBOX;

    /// Why a process that knows only this level cannot run beside this version, and what to do.
    pub fn refuse_peer(self, peer: impl fmt::Display) -> Option<String> {
        (self < Level::FLOOR).then(|| {
            format!(
                "{peer} is older than Forebay {FLOOR_RELEASE}: upgrade all processes to {FLOOR_RELEASE} first, or stop them all and start the new version"
            )
        })
    }

    /// Why this version cannot join a cluster that has this level, and what to do.
    pub fn refuse_cluster(self) -> Option<String> {
        (self < Level::FLOOR).then(|| {
            format!(
                "the cluster has feature level {self}, and this version needs {}: upgrade all processes to Forebay {FLOOR_RELEASE} and run 'forebay upgrade finish', or stop them all and start the new version",
                Level::FLOOR
            )
        })
    }

    /// The format number of data directories, tables and backups at this level. Every version refuses a higher one
    /// than it knows.
    pub const fn format(self) -> u32 {
        self.0.saturating_add(1)
    }

    /// The reverse of [`Level::format`].
    pub const fn of_format(format: u32) -> Level {
        Level(format.saturating_sub(1))
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
