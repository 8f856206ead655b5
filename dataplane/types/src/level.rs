//! Feature levels, which let versions run side by side (`docs/decisions/0038-feature-levels.md`).

use serde::{Deserialize, Serialize};
use std::fmt;

/// A set of journal commands, mount options and stored formats. Each level includes those below it.
///
/// A cluster uses nothing above its level, and raises it only when all of its processes know the new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Level(pub u32);

impl Level {
    /// What version 0.2 knows. A process that reports no level has this one.
    pub const BASE: Level = Level(0);
    /// Feature levels themselves, and the options that version 0.3 adds.
    pub const V0_3: Level = Level(1);
    /// Eras: a new cluster starts with ids that no earlier one has used. Workers log the records of dirty files.
    pub const V0_4: Level = Level(2);
    /// The options that version 0.5 adds.
    pub const V0_5: Level = Level(3);
    /// The highest level that this version knows.
    pub const HIGHEST: Level = Level::V0_5;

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
