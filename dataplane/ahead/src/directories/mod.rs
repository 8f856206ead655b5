//! Plans which directories to list. Its input is the listings that clients have waited for.
//!
//! | Rule | The clients | Is listed |
//! |---|---|---|
//! | [`first_walk`] | walk directories that were never listed | the next ones, depth first |
//! | [`siblings`] | look into several new directories of one parent | all below each, in one page |
//! | [`walks`] | walk known directories, whose listings must be new | the tree around them |
//! | [`refresh`] | come back to many directories that are due | a page that covers the next ones |
//! | [`renewals`] | use a directory all the time | that one, before it is due |
//! | [`lookups`] | look up many names of a directory | that one, at the leader |
//! | [`lists_after_commit`] | find a new version of an Iceberg table | its directory, if that fits in a page |

pub mod first_walk;
pub mod lookups;
pub mod refresh;
pub mod renewals;
pub mod siblings;
pub mod walks;

/// Why the store lists a directory that no client has asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    FirstWalk,
    Siblings,
    Walks,
    Refresh,
    Renewals,
    /// The planner of files wants the next ones of a tree.
    InOrder,
    /// See [`lists_after_commit`].
    Commit,
}

impl Rule {
    pub const ALL: [Rule; 7] = [
        Rule::FirstWalk,
        Rule::Siblings,
        Rule::Walks,
        Rule::Refresh,
        Rule::Renewals,
        Rule::InOrder,
        Rule::Commit,
    ];

    /// Its label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Rule::FirstWalk => "first_walk",
            Rule::Siblings => "siblings",
            Rule::Walks => "walks",
            Rule::Refresh => "refresh",
            Rule::Renewals => "renewals",
            Rule::InOrder => "in_order",
            Rule::Commit => "commit",
        }
    }
}

/// Most listings that one question for the next files of a tree causes.
pub const LISTINGS_FOR_FILES: usize = 64;

/// Among how many names of each level new directories are listed, for a reader that wants the next `files` of a tree.
pub fn names_ahead_of(files: usize) -> usize {
    files.div_ceil(2).min(32)
}

/// Whether a directory is listed once this name was found to be new in it. The reader of a new version of an Iceberg table goes
/// on to its manifest list and its manifests, which lie beside it. One page finds them all while that version is read.
pub fn lists_after_commit(name: &[u8]) -> bool {
    name.ends_with(b".metadata.json")
}

/// A moment for tests, which only count from it.
#[cfg(test)]
#[expect(
    clippy::disallowed_methods,
    reason = "there is no other way to get one"
)]
fn origin() -> std::time::Instant {
    std::time::Instant::now()
}
