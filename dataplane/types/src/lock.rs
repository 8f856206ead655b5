//! Advisory file locks (`flock` and `fcntl`): which of them conflict, and how their ranges split and merge.

use crate::{Ino, Name};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt};

/// Names a lock session. The client chooses it at random and never 0. It authorizes changes of the session's locks,
/// so it is never printed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LockSessionId(pub u64);

impl fmt::Debug for LockSessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LockSessionId(..)")
    }
}

/// The system call that takes a lock. Locks of different families never conflict.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LockFamily {
    Flock,
    Posix,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LockKind {
    /// Releases a range. Only requests have it.
    Unlock,
    Shared,
    Exclusive,
}

/// The bytes from `first` to `last`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LockRange {
    first: u64,
    last: u64,
}

impl LockRange {
    pub const WHOLE: LockRange = LockRange {
        first: 0,
        last: u64::MAX,
    };

    /// `None` if the range would be empty.
    pub fn new(first: u64, last: u64) -> Option<LockRange> {
        (first <= last).then_some(LockRange { first, last })
    }

    pub fn first(self) -> u64 {
        self.first
    }

    pub fn last(self) -> u64 {
        self.last
    }

    pub fn overlaps(self, other: LockRange) -> bool {
        self.first <= other.last && other.first <= self.last
    }

    /// Whether both together have no gap.
    fn touches(self, other: LockRange) -> bool {
        self.first <= other.last.saturating_add(1) && other.first <= self.last.saturating_add(1)
    }

    /// What remains before and after an overlapping range.
    fn without(self, other: LockRange) -> impl Iterator<Item = LockRange> {
        let before = other.first.checked_sub(1);
        let after = other.last.checked_add(1);
        let before = before.and_then(|last| LockRange::new(self.first, last));
        let after = after.and_then(|first| LockRange::new(first, self.last));
        before.into_iter().chain(after)
    }
}

/// The file that a lock is on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LockedFile {
    pub dir: Ino,
    pub name: Name,
    /// The number that stays through renames and new contents; 0 if it is unknown.
    pub serial: Ino,
}

impl LockedFile {
    /// The serial follows a rename. The name covers the moment in which a comparison shows a new version of the file
    /// under another serial.
    pub fn is_same(&self, other: &LockedFile) -> bool {
        self.serial.0 != 0 && self.serial == other.serial
            || self.dir == other.dir && self.name == other.name
    }
}

/// A lock, or a request for one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lock {
    /// The kernel's lock owner. Equal numbers in two sessions are different owners.
    pub owner: u64,
    pub family: LockFamily,
    pub file: LockedFile,
    pub range: LockRange,
    pub kind: LockKind,
    /// The process that `F_GETLK` reports.
    pub pid: u32,
}

impl Lock {
    /// The owner of a lock with which a node covers those of its programs.
    const NODE: u64 = u64::MAX;

    /// Such a lock. The node gives it up when another one asks.
    pub fn of_node(file: LockedFile, family: LockFamily, kind: LockKind) -> Lock {
        Lock {
            owner: Lock::NODE,
            family,
            file,
            range: LockRange::WHOLE,
            kind,
            pid: 0,
        }
    }

    pub fn is_of_node(&self) -> bool {
        self.owner == Lock::NODE
    }

    /// What a request learns of a lock that prevents it.
    pub fn as_conflict(&self, is_local: bool) -> Conflict {
        Conflict {
            kind: self.kind,
            range: self.range,
            pid: self.pid,
            is_local,
            is_yielding: false,
        }
    }

    /// Whether two different owners cannot hold both.
    pub fn excludes(&self, other: &Lock) -> bool {
        use LockKind::{Exclusive, Shared};
        matches!(
            (self.kind, other.kind),
            (Exclusive, Exclusive | Shared) | (Shared, Exclusive)
        ) && self.family == other.family
            && self.range.overlaps(other.range)
            && self.file.is_same(&other.file)
    }
}

/// A lock that prevents another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Conflict {
    pub kind: LockKind,
    pub range: LockRange,
    /// A process on the node of the holder.
    pub pid: u32,
    /// Whether another owner in the caller's own session holds it.
    pub is_local: bool,
    /// It is about to end: its node is asked to give it up, or is silent.
    pub is_yielding: bool,
}

/// The locks of one session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockSet(pub BTreeSet<Lock>);

impl LockSet {
    /// The locks that prevent `wanted`. `is_local`: the request comes from this session.
    pub fn conflicts<'a>(
        &'a self,
        wanted: &'a Lock,
        is_local: bool,
    ) -> impl Iterator<Item = &'a Lock> {
        let is_own =
            move |held: &Lock| is_local && (held.owner == wanted.owner || held.is_of_node());
        let held = self.0.iter();
        held.filter(move |held| held.excludes(wanted) && !is_own(held))
    }

    /// Replaces what the owner holds in the range of `lock`, as POSIX does: locks of the same kind merge with it, and
    /// others are cut. Does not look for conflicts.
    pub fn set(&mut self, lock: &Lock) {
        let is_affected = |held: &&Lock| {
            (held.owner, held.family) == (lock.owner, lock.family)
                && held.file.is_same(&lock.file)
                && if held.kind == lock.kind {
                    held.range.touches(lock.range)
                } else {
                    held.range.overlaps(lock.range)
                }
        };
        let affected: Vec<Lock> = self.0.iter().filter(is_affected).cloned().collect();
        let mut range = lock.range;
        for held in affected {
            self.0.remove(&held);
            if held.kind == lock.kind {
                range.first = range.first.min(held.range.first);
                range.last = range.last.max(held.range.last);
            } else {
                let rest = held.range.without(lock.range);
                self.0.extend(rest.map(|range| Lock {
                    range,
                    ..held.clone()
                }));
            }
        }
        if lock.kind != LockKind::Unlock {
            self.0.insert(Lock {
                range,
                ..lock.clone()
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `S0-9`, `X5-` and `U0-` are a shared lock, an exclusive one up to the end, and an unlock.
    fn lock(text: &str) -> Lock {
        let (first, last) = text[1..].split_once('-').unwrap();
        let range = LockRange::new(first.parse().unwrap(), last.parse().unwrap_or(u64::MAX));
        Lock {
            owner: 1,
            family: LockFamily::Posix,
            file: file(1, "f", 7),
            range: range.unwrap(),
            kind: match &text[..1] {
                "S" => LockKind::Shared,
                "X" => LockKind::Exclusive,
                _ => LockKind::Unlock,
            },
            pid: 1,
        }
    }

    fn file(dir: u64, name: &'static str, serial: u64) -> LockedFile {
        let dir = Ino(dir);
        let name = Name::new(name).unwrap();
        let serial = Ino(serial);
        LockedFile { dir, name, serial }
    }

    fn listed(text: &str) -> LockSet {
        LockSet(text.split_whitespace().map(lock).collect())
    }

    #[test]
    fn ranges_split_and_merge_and_a_repeated_request_changes_nothing() {
        for (requests, held) in [
            ("S0-9 S10-19", "S0-19"),
            ("S0-9 S11-19", "S0-9 S11-19"),
            ("S0-9 S20-29 S10-19", "S0-29"),
            ("S0-9 S3-4", "S0-9"),
            ("S0-9 X10-19", "S0-9 X10-19"),
            ("S0-9 X3-4", "S0-2 X3-4 S5-9"),
            ("S0-9 X3-4 S3-4", "S0-9"),
            ("X0- U5-5", "X0-4 X6-"),
            ("X0- U0-0", "X1-"),
            ("X0- U1-", "X0-0"),
            ("S0-4 X5-9 S10- X2-12", "S0-1 X2-12 S13-"),
            ("S0-4 X7-9 U0-", ""),
            ("U0-", ""),
        ] {
            for times in [1, 2] {
                let mut set = LockSet::default();
                for request in requests.split(' ') {
                    (0..times).for_each(|_| set.set(&lock(request)));
                }
                assert_eq!(set, listed(held), "{requests}");
            }
        }
    }

    #[test]
    fn overlapping_locks_of_two_owners_conflict_unless_both_are_shared() {
        for (held, wanted, conflicts) in [
            ("S0-9", "S0-9", false),
            ("S0-9", "X9-", true),
            ("X0-9", "S9-9", true),
            ("X0-9", "X0-0", true),
            ("X0-9", "X10-", false),
            ("X0-9", "U0-", false),
        ] {
            let set = listed(held);
            let same = lock(wanted);
            let other = Lock {
                owner: 2,
                ..same.clone()
            };
            let flock = Lock {
                family: LockFamily::Flock,
                ..same.clone()
            };
            let found = [
                (&same, false),
                (&other, true),
                (&same, true),
                (&flock, false),
            ]
            .map(|(lock, is_local)| set.conflicts(lock, is_local).count() > 0);
            assert_eq!(
                found,
                [conflicts, conflicts, false, false],
                "{held} {wanted}"
            );
        }
    }

    #[test]
    fn a_file_is_known_by_its_serial_or_by_its_name() {
        for (file, is_same) in [
            (file(2, "g", 7), true),
            (file(1, "f", 8), true),
            (file(2, "f", 8), false),
            (file(1, "g", 8), false),
        ] {
            let on = |text| Lock {
                file: file.clone(),
                ..lock(text)
            };
            let mut set = listed("X0-");
            assert_eq!(set.conflicts(&on("S0-"), false).count() > 0, is_same);
            set.set(&on("U0-"));
            assert_eq!(set.0.is_empty(), is_same, "{file:?}");
        }
        assert!(!file(1, "f", 0).is_same(&file(1, "g", 0)));
    }

    #[test]
    fn an_unlock_leaves_other_owners_and_the_other_family() {
        let mut set = listed("S0-");
        set.set(&Lock {
            owner: 2,
            ..lock("U0-")
        });
        set.set(&Lock {
            family: LockFamily::Flock,
            ..lock("U0-")
        });
        assert_eq!(set, listed("S0-"));
    }
}
