//! The state of a frozen mount in words.

use crate::v1::{FreezeStatus, freeze_status::State};
use std::fmt;

impl FreezeStatus {
    /// What needs attention, and what to do.
    pub fn trouble(&self) -> Option<(String, &'static str)> {
        let FreezeStatus {
            name,
            error,
            changed,
            ..
        } = self;
        match self.state() {
            State::Lost => Some((
                format!("the masters have lost the list that was frozen as {name}"),
                "set frozen to another name to list the store as it is now, or restore a backup that has it",
            )),
            State::Freezing if !error.is_empty() => Some((
                format!("cannot finish freezing as {name}: {error}"),
                "correct that, and the listing is retried",
            )),
            _ if *changed > 0 => Some((
                format!("the store no longer has {changed} of the files frozen as {name}"),
                "see 'forebay fs problems', or set frozen to another name",
            )),
            _ => None,
        }
    }
}

impl fmt::Display for FreezeStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let FreezeStatus {
            name,
            files,
            digest,
            ..
        } = self;
        match self.state() {
            State::Freezing => write!(f, "freezing as {name}: {files} files so far"),
            State::Frozen => write!(f, "frozen as {name}: {files} files, digest {digest}"),
            State::Lost => write!(f, "frozen as {name}, but the list is lost"),
        }
    }
}
