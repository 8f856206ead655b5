//! Names the backups in a store, and decides which of them are deleted. Pure.

use jiff::{Timestamp, civil::DateTime};
use std::fmt;

/// In UTC. Sorts like the times.
const TIME: &str = "%Y%m%dT%H%M%S%.3fZ";

/// Ordered by age, the oldest first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BackupName {
    time: String,
    /// The first inode of its era.
    era: u64,
}

impl BackupName {
    pub(super) fn new(now: Timestamp, era: u64) -> BackupName {
        BackupName {
            time: now.strftime(TIME).to_string(),
            era,
        }
    }

    /// `None` for what somebody else has put there.
    pub(super) fn parse(text: &str) -> Option<BackupName> {
        let (time, era) = text.split_once('-')?;
        DateTime::strptime(TIME, time).ok()?;
        let name = BackupName {
            time: time.to_owned(),
            era: u64::from_str_radix(era, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
    }
}

impl fmt::Display for BackupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}", self.time, self.era)
    }
}

/// What to delete after the backup `new`, of those that were `found`, each with whether it is complete. Backups from before a
/// loss may have what later ones lack, so they stay until the loss `is_released`.
pub(super) fn expired(
    mut found: Vec<(BackupName, bool)>,
    new: &BackupName,
    keep: u32,
    is_released: bool,
) -> Vec<BackupName> {
    found.retain(|(name, _)| name != new && (is_released || name.era == new.era));
    found.sort();
    let mut kept = 1;
    let expired = found.into_iter().rev().filter(|(_, is_complete)| {
        kept += u32::from(*is_complete);
        !is_complete || kept > keep
    });
    expired.map(|(name, _)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(second: i64, era: u64) -> BackupName {
        BackupName::new(Timestamp::from_second(second).unwrap(), era)
    }

    #[test]
    fn only_our_names_are_recognized() {
        assert_eq!(
            BackupName::parse("19700101T000001.000Z-1f"),
            Some(name(1, 31))
        );
        for other in [
            "notes-1",
            "19700101T000001.000Z-1f-copy",
            "19700101T000001.000Z-01f",
        ] {
            assert_eq!(BackupName::parse(other), None);
        }
    }

    #[test]
    fn the_newest_complete_backups_stay_and_all_from_before_a_loss() {
        let all = [name(0, 1), name(1, 2), name(2, 2), name(3, 2), name(4, 2)];
        let expired = |new: usize, keep, is_released| {
            let found = all.iter().map(|name| (name.clone(), *name != all[3]));
            let names = expired(found.collect(), &all[new], keep, is_released);
            names
                .iter()
                .map(|name| all.binary_search(name).unwrap())
                .collect::<Vec<_>>()
        };
        assert_eq!(expired(4, 2, false), [3, 1]);
        assert_eq!(expired(4, 2, true), [3, 1, 0]);
        assert_eq!(expired(4, 4, true), [3]);
        assert_eq!(expired(1, 1, false), [4, 3, 2], "the clock was set back");
    }
}
