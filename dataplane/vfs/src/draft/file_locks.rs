//! The locks that the programs of a volume have on one file, and what the next request needs of the masters. Pure.

use super::context::DraftId;
use forebay_types::{Conflict, Ino, Lock, LockFamily, LockKind, LockSet, LockedFile, Name};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// In place of the directory of a file that is locked on this node only.
pub(crate) const LOCAL: Ino = Ino(0);
/// How long a node keeps a file without locks, and how long it does not take one that another node has asked for.
const IDLE: Duration = Duration::from_secs(10);

/// Either the masters have one lock of the node, which covers those of its programs, or they have each of these.
pub(crate) struct FileLocks {
    /// As the masters know it.
    pub(crate) file: LockedFile,
    pub(crate) family: LockFamily,
    /// The serial number that it had when it was locked first.
    first: Ino,
    /// Through which it was locked last, and the serial number that it had then.
    pub(crate) last: (DraftId, Ino),
    pub(crate) locks: LockSet,
    /// The kind of the node's lock, once that is granted.
    pub(crate) covered: Option<LockKind>,
    /// The masters may have a lock of the node.
    pub(crate) may_be_taken: bool,
    /// That of the lock session in which the masters have granted all this. `None`: an unknown one.
    pub(crate) epoch: Option<u64>,
    /// The processes that have given up an exclusive lock since the file was published.
    pub(crate) writers: BTreeSet<u32>,
    /// A task is about to hand it over.
    pub(crate) is_leaving: bool,
    used: Instant,
    shared_until: Instant,
}

/// What is to be done for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Refuse(Conflict),
    Grant,
    /// Ask the masters for a lock of the node.
    Take,
    /// Ask the masters for just this lock.
    Ask,
    /// The masters have removed the locks that programs still hold.
    Lost,
}

/// A file whose locks meet others by its serial number alone.
pub(crate) fn nameless(dir: Ino, serial: Ino) -> LockedFile {
    let name = Name::new(serial.to_string()).expect("a number is a name");
    LockedFile { dir, name, serial }
}

/// Whether locks guard memory that programs share, as SQLite does in WAL mode. Only one node at a time can use that.
pub(crate) fn guards_memory(file: &LockedFile, family: LockFamily) -> bool {
    family == LockFamily::Posix && file.name.as_bytes().ends_with(b"-shm")
}

impl FileLocks {
    pub(crate) fn new(
        id: DraftId,
        file: LockedFile,
        family: LockFamily,
        now: Instant,
    ) -> FileLocks {
        FileLocks {
            first: file.serial,
            last: (id, file.serial),
            file,
            family,
            locks: LockSet::default(),
            covered: None,
            may_be_taken: false,
            epoch: None,
            writers: BTreeSet::new(),
            is_leaving: false,
            used: now,
            shared_until: now,
        }
    }

    pub(crate) fn is_of(&self, id: DraftId, serial: Ino) -> bool {
        id == self.last.0 || [self.first, self.file.serial, self.last.1].contains(&serial)
    }

    pub(crate) fn is_local(&self) -> bool {
        self.file.dir == LOCAL
    }

    pub(crate) fn is_locked(&self) -> bool {
        !self.locks.0.is_empty()
    }

    /// Whether the masters may have a lock on it.
    pub(crate) fn may_be_asked_for(&self) -> bool {
        self.may_be_taken || self.is_locked() && !self.is_local()
    }

    pub(crate) fn guards_memory(&self) -> bool {
        guards_memory(&self.file, self.family)
    }

    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        !self.is_locked() && now >= self.used + IDLE
    }

    /// A lock of another owner that prevents a request.
    pub(crate) fn conflict(&self, request: &Lock) -> Option<Conflict> {
        let held = self.locks.conflicts(request, true).next();
        held.map(|held| held.as_conflict(true))
    }

    fn of_owner<'a>(&'a self, request: &'a Lock) -> impl Iterator<Item = &'a Lock> {
        let is_met =
            |held: &&Lock| held.owner == request.owner && held.range.overlaps(request.range);
        self.locks.0.iter().filter(is_met)
    }

    pub(crate) fn gives_up_exclusive(&self, request: &Lock) -> bool {
        let is_exclusive = |lock: &Lock| lock.kind == LockKind::Exclusive;
        !is_exclusive(request) && self.of_owner(request).any(is_exclusive)
    }

    /// `epoch`: the present one of the lock session.
    pub(crate) fn plan(&mut self, request: &Lock, epoch: u64, now: Instant) -> Step {
        self.used = now;
        if !self.is_locked() && self.epoch.replace(epoch) != Some(epoch) {
            self.covered = None;
        }
        let is_void = request.kind == LockKind::Unlock && self.of_owner(request).next().is_none();
        let is_free = !self.is_locked() && (now >= self.shared_until || self.guards_memory());
        if let Some(conflict) = self.conflict(request) {
            Step::Refuse(conflict)
        } else if self.is_local() || is_void {
            Step::Grant
        } else if self.epoch != Some(epoch) {
            Step::Lost
        } else if self.covered.is_some_and(|kind| request.kind <= kind) {
            Step::Grant
        } else if self.covered.is_some() || is_free {
            Step::Take
        } else {
            Step::Ask
        }
    }

    /// Records that another node uses the file, too.
    pub(crate) fn share(&mut self, now: Instant) {
        self.covered = None;
        self.shared_until = now + IDLE;
    }

    /// The present locks, as they would be on `file`.
    pub(crate) fn locks_on(&self, file: &LockedFile) -> LockSet {
        let moved = self.locks.0.iter().map(|lock| Lock {
            file: file.clone(),
            ..lock.clone()
        });
        LockSet(moved.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LockKind::{Exclusive, Shared, Unlock};
    use forebay_types::LockRange;

    fn request(kind: LockKind) -> Lock {
        Lock {
            owner: 1,
            family: LockFamily::Posix,
            file: nameless(Ino(2), Ino(7)),
            range: LockRange::WHOLE,
            kind,
            pid: 1,
        }
    }

    fn taken(kind: LockKind, now: Instant) -> FileLocks {
        let first = request(kind);
        let mut file = FileLocks::new(DraftId(1), first.file.clone(), first.family, now);
        assert_eq!(file.plan(&first, 0, now), Step::Take);
        file.covered = Some(kind);
        file.locks.set(&first);
        file
    }

    #[test]
    fn the_lock_of_the_node_covers_requests_up_to_its_kind() {
        let now = Instant::now();
        for (kind, steps) in [
            (Shared, [Step::Grant, Step::Grant, Step::Take]),
            (Exclusive, [Step::Grant; 3]),
        ] {
            let mut file = taken(kind, now);
            let found = [Unlock, Shared, Exclusive].map(|it| file.plan(&request(it), 0, now));
            assert_eq!(found, steps);
        }
    }

    #[test]
    fn a_file_that_another_node_has_asked_for_is_taken_again_only_later_and_without_locks() {
        let now = Instant::now();
        let mut file = taken(Exclusive, now);
        file.share(now);
        assert_eq!(file.plan(&request(Unlock), 0, now + IDLE), Step::Ask);
        file.locks.set(&request(Unlock));
        assert_eq!(file.plan(&request(Shared), 0, now), Step::Ask);
        assert_eq!(file.plan(&request(Shared), 0, now + IDLE), Step::Take);
    }

    #[test]
    fn a_new_epoch_loses_only_what_programs_hold() {
        let now = Instant::now();
        let mut file = taken(Exclusive, now);
        assert_eq!(file.plan(&request(Shared), 1, now), Step::Lost);
        file.locks.set(&request(Unlock));
        assert_eq!(file.plan(&request(Shared), 1, now), Step::Take);
    }
}
